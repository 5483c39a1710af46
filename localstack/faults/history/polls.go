package history

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Polls is what one consumer was shown while a topic was written. The zero value is ready.
type Polls struct {
	mu   sync.Mutex
	logs map[int32][]Entry
	err  error
}

// Follow polls with cl until ctx ends.
func (p *Polls) Follow(ctx context.Context, cl *kgo.Client) {
	for fetches := cl.PollFetches(ctx); ctx.Err() == nil; fetches = cl.PollFetches(ctx) {
		p.add(fetches)
	}
}

func (p *Polls) add(fetches kgo.Fetches) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.logs == nil {
		p.logs = map[int32][]Entry{}
	}
	fetches.EachError(func(_ string, _ int32, err error) {
		if _, truncated := errors.AsType[*kgo.ErrDataLoss](err); truncated {
			p.err = cmp.Or(p.err, err)
		}
	})
	for r := range fetches.RecordsAll() {
		e, err := entry(r)
		p.logs[r.Partition], p.err = append(p.logs[r.Partition], e), cmp.Or(p.err, err)
	}
}

// Logs are the records so far, in the order in which they came. The error is the first
// damaged value, or word that the log had lost what the consumer had read.
func (p *Polls) Logs() (map[int32][]Entry, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.logs), p.err
}

// CheckPolls demands that a consumer was shown the logs from their beginning on: each
// record once, in order, with the value, timestamp and epoch that it has in the end.
func CheckPolls(polled, logs map[int32][]Entry) error {
	var c checker
	for p, shown := range polled {
		for i, e := range shown {
			if i == len(logs[p]) {
				c.add(ErrPolled, p, "%s at %d, after all %d records", e.ID, e.Offset, i)
				break
			}
			if e != logs[p][i] {
				c.add(ErrPolled, p, "expected %#v, found %#v", logs[p][i], e)
				break
			}
		}
	}
	return c.result()
}
