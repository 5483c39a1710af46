package produce

import (
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// result is what has become of one partition's records.
type result struct {
	done bool
	// bounced is set if the batch was valid, and its shard then turned out not to lead the partition.
	bounced                    bool
	err                        error
	base, logStart, appendTime int64

	topic     *metadata.Topic // nil unless the partition was found
	sequence  sequence
	minInsync int // 0 unless acks=all
	// fromMemory is set if acks=all need not wait for the disks.
	fromMemory bool
}

func newResult(s sequence) result { return result{base: -1, logStart: -1, appendTime: -1, sequence: s} }

// requireReplicas applies min.insync.replicas to a write with acks=all, now and when it is acknowledged.
func (res *result) requireReplicas(r backend.Replica, acks int16, minInsync int) error {
	if shard.Acks(acks) == shard.AcksAll {
		res.minInsync = minInsync
	}
	return res.checkReplicas(r, kerr.NotEnoughReplicas)
}

// checkReplicas returns k if a record would be acknowledged with fewer copies than required.
func (res *result) checkReplicas(r backend.Replica, k *kerr.Error) error {
	if res.minInsync <= 1 {
		return nil
	}
	if n := r.Copies(); n < res.minInsync {
		return kafkaerr.New(k, fmt.Sprintf("%d replicas are in sync, min.insync.replicas is %d", n, res.minInsync))
	}
	return nil
}

// results collects the result of each partition of a request, from the handler, the shards and the
// timeout. Exactly one call of handlerDone, complete or expire returns true. Its caller must
// respond, and the results are final from then on.
type results struct {
	mu          sync.Mutex
	all         []result
	outstanding int // the proposals without outcomes, plus one while the handler runs
	final       bool
	timer       *time.Timer
	paused      int // the proposals that wait for room in their shards
}

func (r *results) set(i int, res *result) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.final {
		r.all[i] = *res
	}
}

// sequence needs no lock, since it does not change once the batch is on its way.
func (r *results) sequence(i int) sequence { return r.all[i].sequence }

// fail ends a batch that was valid, and that no shard has compared with its log.
func (r *results) fail(i int, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.final {
		return
	}
	res := &r.all[i]
	res.done = true
	res.err = err
	res.logStart = -1
}

func (r *results) failAll(err error) {
	for i := range r.all {
		r.fail(i, err)
	}
}

// expect announces proposals, each of which will call complete.
func (r *results) expect(proposals int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.outstanding += proposals
}

func (r *results) handlerDone() (last bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.final && r.countDownLocked()
}

func (r *results) complete(p *proposal, outcomes []shard.Outcome) (last bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.final {
		return false
	}

	for i, at := range p.results {
		if at == noResult {
			continue
		}

		res := &r.all[at]
		res.done = true
		res.err = p.errorOf(outcomes, i)
		res.bounced = kafkaerr.Code(res.err) == kerr.NotLeaderForPartition.Code

		if appended, ok := outcomes[i].Result.(partition.ProduceResult); ok && res.err == nil {
			res.base = appended.BaseOffset
			res.logStart = appended.LogStart
			if produce, ok := p.Commands[i].(*partition.Produce); ok && res.appendTime >= 0 {
				res.appendTime = produce.Info.MaxTimestamp
			}
			res.err = res.checkReplicas(p.replica, kerr.NotEnoughReplicasAfterAppend)
		}
	}

	return r.countDownLocked()
}

func (r *results) countDownLocked() (last bool) {
	r.outstanding--
	r.final = r.outstanding == 0
	if r.final && r.timer != nil {
		r.timer.Stop()
	}
	return r.final
}

// after calls fn after d, unless the results are final before.
func (r *results) after(d time.Duration, fn func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.timer = time.AfterFunc(d, fn)
}

// pause stops the timer, until resume has been called as often.
func (r *results) pause() {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.paused++
	if r.timer != nil {
		r.timer.Stop()
	}
}

// resume starts the timer anew, with d.
func (r *results) resume(d time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.paused--
	if r.paused == 0 && r.timer != nil && !r.final {
		r.timer.Reset(d)
	}
}

// expire fails what is not done yet with a timeout.
func (r *results) expire() (last bool) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.final {
		return false
	}

	r.final = true
	for i := range r.all {
		if !r.all[i].done {
			r.all[i].err = kerr.RequestTimedOut
		}
	}
	return true
}
