package index

import (
	"math"
	"sync"
	"time"

	"thermocline/tiering/format"
)

// stream is what is known of one sequential reader of one partition.
type stream struct {
	resume place
	recent fading
	// batchBytes is the size of a batch that it has got lately.
	batchBytes int
	// local tells that its last answer was read from the local disk into memory.
	local bool
	// counted has the last two periods in which traffic has counted it.
	counted struct{ last, before int64 }
	// listing is of a caller of Read. A Fetcher has one for all partitions of a consumer.
	listing relisting
}

// streamKey recognises a caller of Read by its next offset. Nothing is asked of that caller.
type streamKey struct {
	shard uint32
	ref   format.PartitionRef
	next  int64
}

func keyOf(p *Partition, offset int64) streamKey {
	return streamKey{p.Manifest.Shard, p.Ref, offset}
}

// advance notes that the reader has got an answer's first bytes, and goes on at next.
func (s *stream) advance(d *Data, bytes int, next int64, now time.Time) {
	s.recent.add(float64(bytes), now)
	for b := range d.batches {
		if !b.IsControl() {
			s.batchBytes = b.Size()
			break
		}
	}

	if d.InFiles() {
		s.resume, s.local = d.files.resume(next), false
	} else if d.taker != nil {
		s.resume, s.local = d.taker.resume(next), d.taker.local()
	}
}

// replays tells that a read begins a replay: who asks for much from the log's start on
// hardly ever wants a single record.
func (r *ReadRequest) replays() bool {
	return r.Offset == r.Partition.LogStart && r.MaxBytes >= firstReadAhead
}

// relisting spares a consumer the listing of all its read-ahead after each small answer.
type relisting struct {
	// listed bytes were ahead of it at the last listing, and it has got sent bytes since.
	listed, sent int64
}

func (r relisting) due() bool { return r.sent >= r.listed/relistShare }

// fading is a sum of bytes in which older ones count less. At a steady rate it is the bytes of recentTime.
type fading struct {
	bytes float64
	at    time.Time
}

func (f *fading) value(now time.Time) float64 {
	return f.bytes * math.Exp(-max(now.Sub(f.at), 0).Seconds()/recentTime.Seconds())
}

func (f *fading) add(bytes float64, now time.Time) {
	f.bytes, f.at = f.value(now)+bytes, now
}

// traffic sums up all streams, so that memory can be divided without a look at each.
type traffic struct {
	mu     sync.Mutex
	recent fading
	// Time is cut into periods of streamActive, and each stream is counted once in each that it reads in.
	period            int64
	current, previous int64
}

func (t *traffic) turnTo(now time.Time) {
	period := now.UnixNano() / int64(streamActive)
	switch period {
	case t.period:
	case t.period - 1: // The caller has read the clock before another one came.
		return
	case t.period + 1:
		t.previous, t.current = t.current, 0
	default:
		t.previous, t.current = 0, 0
	}
	t.period = period
}

// count notes that a stream is active.
func (t *traffic) count(s *stream, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.turnTo(now); s.counted.last != t.period {
		s.counted.last, s.counted.before = t.period, s.counted.last
		t.current++
	}
}

// uncount notes that a stream has ended.
func (t *traffic) uncount(s *stream, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.turnTo(now)
	if s.counted.last == t.period {
		t.current--
	}
	if s.counted.last == t.period-1 || s.counted.before == t.period-1 {
		t.previous--
	}
}

// streams returns how many are active.
func (t *traffic) streams(now time.Time) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.turnTo(now)
	return max(t.current, t.previous)
}

// add notes bytes that were read, and returns the recent bytes of all streams.
func (t *traffic) add(bytes int, now time.Time) float64 {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.recent.add(float64(bytes), now)
	return t.recent.bytes
}
