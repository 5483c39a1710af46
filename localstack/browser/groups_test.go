//go:build browser

package browser

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/demo/streams"
)

// run runs a command against the cluster.
func (s scene) run(command string) string {
	s.Helper()
	return s.paste("thermocline " + command + " -b " + s.cluster.Bootstrap()[0])
}

func (s scene) shareGroup() {
	s.run("group reset-offsets workers --type share --topic flights --to-earliest")
	if out := s.run("consume flights --share-group workers --count 300 --quiet"); strings.Count(out, "\n") != 300 {
		s.Errorf("expected 300 records, found %.300s", out)
	}
	s.visit("groups")
	s.find("tr", `^workers.*share.*flights.*1,700`)
	s.click("a", "^workers$")
	s.find("main", `Lag in records\s+1,700\s.*Start offset`)
	s.click("button", "Reset offsets")
	s.find("dialog", `Lag afterwards\s+2,000\s`)
	s.confirm("are reset")

	member, err := kgo.NewClient(kgo.SeedBrokers(s.cluster.Bootstrap()...), kgo.ClientID("worker"), kgo.ShareGroup("workers"), kgo.ConsumeTopics("flights"))
	must(s.T, err)
	defer member.Close()
	s.find("main", `Lag in records\s+2,000\s.*worker\s+127\.0\.0\.1`)
	s.click("button", "^Settings$")
	s.find("tr", "^share.delivery.count.limit")
	s.visit("groups/workers?view=settings&find=offset.reset")
	s.find("tbody", "^share.auto.offset.reset")
	s.click("tbody button", "Change")
	s.fill("Value", "earliest")
	s.paste(s.command())
	s.confirm("is changed")
	s.find("tr", "earliest.*this group")
	s.examine("group-settings")
	member.Close()
	s.click("button", "^Delete$")
	s.find("dialog", "share.auto.offset.reset")
	s.confirm("is deleted")
}

func (s scene) streamsGroup() {
	ctx, cancel := context.WithTimeout(s.Context(), patience)
	defer cancel()
	s.run("group reset-offsets counter --topic flights --to-offset 100")
	leave, err := streams.Join(ctx, s.kafka, "counter", "flights")
	must(s.T, err)
	s.visit("groups/counter")
	s.find("main", `streams.*flights / 0.*0_0 0_1.*1_5.*Topology.*counter-counts-changelog`)
	if out := s.run("group describe counter"); !strings.Contains(out, "0_0,0_1") {
		s.Errorf("the command shows no tasks:\n%s", out)
	}
	s.examine("streams-group")
	must(s.T, leave())
	s.run("group delete counter")
	s.run("topic delete counter-counts-repartition counter-counts-changelog")
}
