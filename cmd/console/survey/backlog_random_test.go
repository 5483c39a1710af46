package survey

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"golang.org/x/time/rate"

	"thermocline/wal/batch"
)

// randomLog keeps its own account of what it writes to a partition.
type randomLog struct {
	*storedPartition
	random *rand.Rand
	// timestamps has one for each offset that is not skipped; -1 for markers and records without one.
	offsets, timestamps []int64
}

func (l *randomLog) note(timestamps ...int64) {
	for i, timestamp := range timestamps {
		l.offsets = append(l.offsets, l.shard.Partition(0).Next+int64(i))
		l.timestamps = append(l.timestamps, timestamp)
	}
}

// timestamp is never within estimateSuffices, where an estimate is allowed.
func (l *randomLog) timestamp() int64 {
	choices := []int64{-1, hoursAgo(-1).UnixMilli(), hoursAgo(1).UnixMilli(), hoursAgo(1).UnixMilli() - l.random.Int64N(1e9)}
	return choices[l.random.IntN(len(choices))]
}

func (l *randomLog) addBatch() {
	codecs := []batch.Codec{batch.None, batch.Gzip}
	b := batch.NewBuilder(batch.BuilderOptions{Codec: codecs[l.random.IntN(len(codecs))]})

	timestamps := make([]int64, 1+l.random.IntN(3))
	for i := range timestamps {
		timestamps[i] = l.timestamp()
		b.Add(timestamps[i], nil, []byte("value"))
	}

	l.note(timestamps...)
	l.append(b.Build())
}

func (l *randomLog) step() {
	switch l.random.IntN(10) {
	case 0:
		l.upload()
		l.skip()
	case 1:
		l.shard.Epoch++
	case 2, 3:
		l.upload()
	case 4, 5:
		l.note(-1)
		l.append(batchAt(time.Time{}))
	default:
		l.addBatch()
	}
}

// waiting counts the offsets from one on, and finds the first timestamp among them.
func (l *randomLog) waiting(from int64) (count, timestamp int64) {
	timestamp = -1
	for i, offset := range l.offsets {
		if offset < from {
			continue
		}

		count++
		if timestamp < 0 {
			timestamp = l.timestamps[i]
		}
	}
	return count, timestamp
}

func (l *randomLog) check(offset int64) {
	count, timestamp := l.waiting(offset)

	skipped, known := l.skippedFrom(offset)
	if lag := l.held().HW - offset - skipped; !known || lag != count {
		l.t.Errorf("from offset %d on: expected a lag of %d, found %d, known: %v", offset, count, lag, known)
	}
	l.expect(offset, time.UnixMilli(timestamp))
}

// The log grows between the checks, so that they also test what the station remembers.
func TestBacklogsOfRandomLogs(t *testing.T) {
	for seed := range uint64(50) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			l := &randomLog{storedPartition: newStoredPartition(t), random: rand.New(rand.NewPCG(seed, 0))}
			l.station.lookups.limit = rate.NewLimiter(rate.Inf, readsBurst)

			for range 4 {
				for range 6 {
					l.step()
				}
				l.upload()

				// The offset before a record's may be a skipped one.
				for _, offset := range l.offsets {
					l.check(offset)
					l.check(max(offset-1, 0))
				}
			}
		})
	}
}
