package mirror

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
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

func TestOneOffsetThatWasSetBackPutsAllOfItsTopicInDoubt(t *testing.T) {
	pairs := twoTopics()
	pairs["a"] = append(pairs["a"], &pair{from: log{topic: "a", partition: 1, end: 300}, to: log{topic: "a", partition: 1, end: 300}})

	offsets := func(first, second int64) kadm.OffsetResponses {
		return kadm.OffsetResponses{"a": {
			0: {Offset: kadm.Offset{Topic: "a", At: first}},
			1: {Offset: kadm.Offset{Topic: "a", Partition: 1, At: second}},
		}}
	}

	g := group{positions: positions(pairs, offsets(50, 50), offsets(200, 200), offsets(60, 40))}
	g.noteMoved(true, offsets(200, 200))

	if !g.mayMiss(&g.positions[0]) || !g.mayMiss(&g.positions[1]) {
		t.Error("expected a refusal in both partitions")
	}
}

// Such an exclusion would match nothing, and both topics would be cut over.
func TestAListOfTopicsWithCommasIsRefused(t *testing.T) {
	for text, refused := range map[string]bool{"a,b": true, "a|b": false, "a{1,3}": false, "[^,]+": false} {
		if p := (pattern{text: text}); p.isCommaList() != refused {
			t.Errorf("%s: expected a refusal to be %v", text, refused)
		}
	}

	o := options{choice: choice{Exclude: pattern{text: "a,b"}}, subjects: subjectChoice{only: pattern{text: ".*"}}}
	o.from.Bootstrap = "127.0.0.1:1"
	if err := o.run(t.Context(), nil, nil); err == nil || !strings.Contains(err.Error(), "has a comma") {
		t.Errorf("expected a refusal of the comma, found %v", err)
	}
}
