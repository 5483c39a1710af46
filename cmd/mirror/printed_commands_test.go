package mirror

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func addressOf(c *cluster) string { return c.raw.OptValue(kgo.SeedBrokers).([]string)[0] }

// Without an address they go to this machine's usual ports, which are often Kafka's.
func TestTheCommandsOfALaterStageNameTheTarget(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)
	s.cutOver(s.first)
	must(t, s.commit(s.source, "uncopied", member{}, s.first, 30))
	from, to := "http://"+startRegistry(t, nil).host, "http://"+startRegistry(t, nil).host

	var said strings.Builder
	cmd := Command()
	cmd.SetOut(&said)
	cmd.SetErr(&said)
	cmd.SetArgs([]string{
		"--from", addressOf(s.source), "--from-registry", from, "-b", addressOf(s.target), "--registry", to,
		"--cut-over", "--quiet-for=0", "--topics", s.second,
	})
	must(t, cmd.ExecuteContext(s.ctx))

	target := " --bootstrap-server='" + addressOf(s.target) + "'"
	for _, expected := range []string{
		"thermocline group reset-offsets 'uncopied' --topic first:0 --to-offset 30" + target + "\n",
		"`thermocline schema config --mode READWRITE" + target + " --registry='" + to + "'`",
	} {
		if !strings.Contains(said.String(), expected) {
			t.Errorf("expected %q, found %s", expected, &said)
		}
	}
}
