package mirror

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// overlap is a hook that holds back the answer to a commit until a second one has been sent.
type overlap struct {
	commits, alterations atomic.Int32
	both                 context.Context
	seen                 context.CancelFunc
}

func (o *overlap) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.IncrementalAlterConfigs.Int16() {
		o.alterations.Add(1)
	}
	if key == kmsg.OffsetCommit.Int16() && o.commits.Add(1) == 2 {
		o.seen()
	}
}

func (o *overlap) OnBrokerRead(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.OffsetCommit.Int16() {
		<-o.both.Done()
	}
}

// Clients are stopped during these steps, so none may take a round trip for each group or topic.
func TestACutOverDoesNotWaitForEachGroupAndTopic(t *testing.T) {
	t.Parallel()
	s := newSweep(t, startBroker(t), startBroker(t), "", 0)
	s.each(s.leave)
	s.each(func(h *history) error { return s.commitThere(h, s.second, firstOffset+1) })

	overlaps := func(name string, step func(*mirror) error) *overlap {
		o := &overlap{}
		o.both, o.seen = context.WithTimeout(s.ctx, time.Minute)
		defer o.seen()

		s.target = connect(t, s.target.raw.OptValue(kgo.SeedBrokers).([]string)[0], kgo.WithHooks(o))
		must(t, step(s.mirror(".*")))
		if !errors.Is(o.both.Err(), context.Canceled) {
			t.Errorf("%s: expected commits side by side, found one after the other", name)
		}
		return o
	}

	overlaps("copying", func(m *mirror) error { return m.catchUp(s.ctx) })
	o := overlaps("opening", func(m *mirror) error {
		r := m.round(s.ctx, false)
		must(t, m.renewCopies(s.ctx, r.groups))
		return m.release(s.ctx, names(r.mirrors), nil)
	})

	if n := o.alterations.Load(); n != 1 {
		t.Errorf("expected one request that opens both topics, found %d", n)
	}
}
