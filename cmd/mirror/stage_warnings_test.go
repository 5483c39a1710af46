package mirror

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// committedAt has one offset in partition 0 of each topic.
func committedAt(at int64, topics ...string) kadm.OffsetResponses {
	offsets := kadm.OffsetResponses{}
	for _, topic := range topics {
		offsets.Add(kadm.OffsetResponse{Offset: kadm.Offset{Topic: topic, At: at}})
	}
	return offsets
}

func TestMembersForAnEarlierStageDoNotVouchForAnOffsetThatTheSourceHasDropped(t *testing.T) {
	pairs, here := map[string][]*pair{"t": {{}}}, committedAt(9, "earlier", "t")
	g := group{inTarget: true, assigned: []string{"earlier"}}
	g.noteMoved(true, here)

	if stale := g.staleCopies(pairs, nil, here, nil); len(stale) != 1 {
		t.Errorf("expected the partition of t to be in doubt, found %d partitions", len(stale))
	}
}

func TestALeftOutGroupThatCannotBeReadIsNamedUnlessItIsDenied(t *testing.T) {
	refusals := map[string]*kerr.Error{"denied": kerr.GroupAuthorizationFailed, "failing": kerr.UnknownServerError}
	refuse := func(c *kfake.Cluster) {
		c.ControlKey(kmsg.OffsetFetch.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			resp := req.ResponseKind().(*kmsg.OffsetFetchResponse)
			for _, g := range req.(*kmsg.OffsetFetchRequest).Groups {
				resp.Groups = append(resp.Groups, kmsg.OffsetFetchResponseGroup{Group: g.Group, ErrorCode: refusals[g.Group].Code})
			}
			return resp, nil, true
		})
	}
	source := faked(t, "source", kmsg.ListGroups, func(kmsg.Request) kmsg.Response {
		return &kmsg.ListGroupsResponse{Groups: []kmsg.ListGroupsResponseGroup{{Group: "denied"}, {Group: "failing"}}}
	}, refuse)

	var said strings.Builder
	m := &mirror{source: source, say: voice{out: &said, held: map[string]time.Time{}}}
	must(t, m.Groups.Set("ours"))
	m.nameLeftOutGroups(t.Context(), &survey{})

	if expected := `1 group whose offsets cannot be read, such as ["failing"]`; !strings.Contains(said.String(), expected) {
		t.Errorf("expected a warning of %s, found %q", expected, &said)
	}
}

func TestRecordsThatAreDeletedHereGetAWarningIfTheSourceCannotBeRead(t *testing.T) {
	var said strings.Builder
	m := &mirror{source: holding(t, "source", "a", "b"), say: voice{out: &said, held: map[string]time.Time{}}}

	p := &movedPair{from: onlyLog(t, m.source), to: log{start: 2, end: 2}}
	p.from.end = 2

	failing, cancel := context.WithCancel(t.Context())
	cancel()
	m.nameExpired(failing, &movedGroup{name: "g", from: committedAt(0, "t")}, movedPairs{"t": {0: p}})

	if expected := `"g" may have yet to read the offsets 0 to 1`; !strings.Contains(said.String(), expected) {
		t.Errorf("expected a warning that %s, found %q", expected, &said)
	}
}
