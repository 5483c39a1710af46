package mirror

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestTheChecksOfACutOverAskForTheSourcesCleaner(t *testing.T) {
	m := withOneOddBroker(t, "source", "log.cleaner.enable", kmsg.ConfigSourceStaticBrokerConfig, "true", "false")
	s := &survey{}
	must(t, m.look(t.Context(), s))
	s.pairs[0].compacted = true

	if m.checkReaders(t.Context(), s, nil); !strings.Contains(fmt.Sprint(s.list), "its log cleaner is off") {
		t.Errorf("expected a refusal that names the cleaner, found %v", s.list)
	}
}

func TestEachFlagThatExcludesMayBeRepeated(t *testing.T) {
	for _, name := range []string{"exclude", "exclude-groups", "exclude-subjects"} {
		cmd := Command()
		must(t, cmd.ParseFlags([]string{"--" + name, "a", "--" + name, "b"}))

		var excluded pattern
		must(t, excluded.Set(cmd.Flag(name).Value.String()))
		if !excluded.matches("a") || !excluded.matches("b") {
			t.Errorf("--%s: expected a and b, found %s", name, excluded.text)
		}
	}
}

// It has tried the target, gone back to the source, and was set back there to read those records again.
func TestFormerMembersOfItsOnlyTopicDoNotExcuseAGroupThatWasSetBack(t *testing.T) {
	here := committedAt(200, "a")
	g := group{positions: positions(twoTopics(), committedAt(50, "a"), here, committedAt(60, "a"))}
	g.noteMoved(true, here)

	if !g.mayMiss(&g.positions[0]) {
		t.Error("expected a refusal, found none")
	}
}
