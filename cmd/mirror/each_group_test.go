package mirror

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// withGroups returns a source whose topic has a batch of each age, and whose groups are at some offsets in it.
func withGroups(t *testing.T, config map[string]*string, ages []time.Duration, offsets map[string]int64) *cluster {
	source := startBroker(t)
	created, err := source.CreateTopic(t.Context(), 1, 1, config, "t")
	must(t, err)

	for _, age := range ages {
		must(t, source.raw.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Timestamp: time.Now().Add(-age)}).FirstErr())
	}
	for group, offset := range offsets {
		must(t, source.CommitAllOffsets(t.Context(), group, kadm.Offsets{"t": {0: {Topic: "t", TopicID: created.ID, At: offset, LeaderEpoch: -1}}}))
	}
	return source
}

// The young record guards the expired one only for the group that has yet to read both.
func TestTheSlowestGroupDoesNotVouchForOneBeforeAnExpiredRecord(t *testing.T) {
	t.Parallel()
	config := map[string]*string{"retention.ms": new("3600000"), "retention.bytes": new("1000000")}
	source := withGroups(t, config, []time.Duration{0, 2 * time.Hour}, map[string]int64{"slow": 0, "fast": 1})

	err := cuttingOver{newTestMirror(t, source, startBroker(t), "t", "slow|fast")}.checkFirst(t.Context())
	if text := fmt.Sprint(err); !strings.Contains(text, `group "fast" in t/0: it has yet to read the offsets 1 to 1`) || strings.Contains(text, "slow") {
		t.Errorf("expected a refusal for the fast group alone, found %v", err)
	}
}

// A group that stands still needs no commit until its clients have been stopped.
func TestTheRightToCommitIsCheckedForEachGroup(t *testing.T) {
	t.Parallel()
	source := withGroups(t, nil, []time.Duration{0}, map[string]int64{"a": 1, "b": 1, "c": 1})
	target := startBrokerWith(t, map[string]string{"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"})

	m := cuttingOver{newTestMirror(t, source, target, "t", "a|b|c")}
	must(t, m.checkFirst(t.Context()))

	for _, rule := range []*kadm.ACLBuilder{
		kadm.NewACLs().Allow("User:*").AllowHosts("*").Operations(kadm.OpAll),
		kadm.NewACLs().Deny("User:*").DenyHosts("*").Operations(kadm.OpRead),
	} {
		created, err := target.CreateACLs(t.Context(), rule.Groups("b").ResourcePatternType(kadm.ACLPatternLiteral))
		must(t, err)
		must(t, created[0].Err)
	}

	if err := m.checkFirst(t.Context()); !strings.Contains(fmt.Sprint(err), `group "b": the target's user lacks READ`) {
		t.Errorf("expected a refusal, found %v", err)
	}
}
