package fetch

import (
	"cmp"
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/ingest/partition/delivery"
	"thermocline/metadata"
)

// acquire loads what was planned, acquires of it what is still available, and puts that into the
// response. It returns false if that is nothing.
func (f *shareFetch) acquire(planned *sharePlan) (held loaded, some bool) {
	results := planned.results
	held = f.h.loadTail(f.req, results)
	held.read = f.work.takeRead()
	acquired := f.acquireAll(planned)
	confirmed := confirmLeaders(f.req.ctx, results, acquired)

	for i := range results {
		res := &results[i]
		var err error
		if len(acquired[i]) > 0 {
			err = f.confirm(res, planned.sources[i], acquired[i], confirmed[res.target.Shard])
		} else if res.needsAction() {
			err = kerr.KafkaStorageError // The leader's copy of the log is damaged.
		}

		if err != nil {
			planned.failed = append(planned.failed, shareFailure{key: res.target.Key, topic: res.target.Topic, err: err})
			acquired[i] = nil
		}

		res.keepAcquired(acquired[i])
		if res.bytes > 0 {
			f.h.countLoaded(res, held.read)
			to := f.response.partition(res.target.Key)
			to.acquired = acquired[i]
			to.pieces = res.pieces
			to.bytes = res.bytes
			some = true
			f.acquired.Add(countAcquired(acquired[i]))
		}
	}
	return held, some
}

// acquireAll returns what it has acquired for each planned result. A record for its last attempt
// comes alone, in place of all others.
func (f *shareFetch) acquireAll(planned *sharePlan) [][]delivery.Acquired {
	acquired := make([][]delivery.Acquired, len(planned.results))
	want := f.want
	for i := range planned.results {
		res := &planned.results[i]
		got := f.acquireIn(res, planned.sources[i], want)

		switch {
		case !f.isLastAttempt(got):
			acquired[i] = got
			want.Records -= int(countAcquired(got))
		case f.claimLastAttempt(res.target.Key, got[0].First):
			for earlier := range i {
				f.giveBack(planned.sources[earlier], acquired[earlier])
			}
			clear(acquired)
			acquired[i] = got
			return acquired
		default:
			f.giveBack(planned.sources[i], got)
		}
	}
	return acquired
}

// giveBack returns records that will not be sent. They lose no attempt.
func (f *shareFetch) giveBack(from shareSource, got []delivery.Acquired) {
	p := from.entry
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.machine == from.machine {
		p.change(func(m *delivery.Machine) { m.Return(f.member, got) })
	}
}

func countAcquired(all []delivery.Acquired) (n int64) {
	for _, a := range all {
		n += a.Last - a.First + 1
	}
	return n
}

func (f *shareFetch) acquireIn(res *result, from shareSource, want delivery.Want) (got []delivery.Acquired) {
	batches := res.deliveryBatches()
	p := from.entry
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.machine != from.machine {
		return nil
	}

	now := f.now()
	skipped := false
	p.change(func(m *delivery.Machine) {
		got, skipped = m.Acquire(now, f.limits(), want, res.request.offset, batches)
	})

	if len(got) > 0 {
		p.arm(now + p.limits.LockMillis)
	}
	if skipped {
		p.store(nil)
	}
	return got
}

// deliveryBatches describes the loaded batches that begin below the result's end.
func (res *result) deliveryBatches() (batches []delivery.Batch) {
	aborted := map[int64][][2]int64{}
	for _, a := range res.aborted {
		aborted[a.ProducerID] = append(aborted[a.ProducerID], [2]int64{a.FirstOffset, a.LastOffset})
	}

	eachBatch(res.pieces, func(b batchHead) bool {
		if b.first >= res.end {
			return false
		}

		inAborted := func(a [2]int64) bool { return a[0] <= b.first && b.first <= a[1] }
		isAborted := res.committed && b.transactional && slices.ContainsFunc(aborted[b.producer], inAborted)
		hidden := b.control || b.empty || isAborted
		batches = append(batches, delivery.Batch{First: b.first, Last: b.last, Hidden: hidden})
		return true
	})
	return batches
}

// keepAcquired leaves out the batches of which nothing was acquired.
func (res *result) keepAcquired(acquired []delivery.Acquired) {
	var ranges [][2]int
	eachBatch(res.pieces, func(b batchHead) bool {
		for len(acquired) > 0 && acquired[0].Last < b.first {
			acquired = acquired[1:]
		}
		if len(acquired) > 0 && acquired[0].First <= b.last {
			ranges = append(ranges, [2]int{b.at, b.at + b.size})
		}
		return len(acquired) > 0
	})

	res.pieces, res.bytes = slicePieces(res.pieces, ranges)
}

// confirmLeaders has quorums confirm the leaders of the shards in which records were acquired. One
// that was deposed without knowing it would deliver what has been accepted elsewhere.
func confirmLeaders(ctx context.Context, results []result, acquired [][]delivery.Acquired) map[metadata.ShardID]error {
	replicas := map[metadata.ShardID]backend.Replica{}
	for i := range results {
		if len(acquired[i]) > 0 {
			replicas[results[i].target.Shard] = results[i].target.Replica
		}
	}
	return backend.ConfirmLeaders(ctx, replicas)
}

// confirm returns why acquired records may not be sent, and takes them back then.
func (f *shareFetch) confirm(res *result, from shareSource, acquired []delivery.Acquired, deposed error) error {
	p := from.entry
	p.mu.Lock()
	defer p.mu.Unlock()

	_, err := p.view(&res.target)
	if p.machine != from.machine {
		return partition.ErrShareFenced
	}

	err = cmp.Or(deposed, err, f.req.ctx.Err())
	if err == nil && f.session.closed.Load() {
		err = kerr.NotLeaderForPartition
	}
	if err != nil {
		p.change(func(m *delivery.Machine) { m.Return(f.member, acquired) })
	}
	return err
}
