package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
	"thermocline/ingest/replay"
	"thermocline/wal/batch"
)

// errOvertaken ends the restore of a compacted topic, in which the later record of a key counts.
var errOvertaken = errors.New("a producer writes to it, and the old values of keys would replace its newer ones")

// offsetMove is how the offsets of a partition have changed.
type offsetMove struct {
	records           int64
	oldFirst, oldLast int64
	newFirst, newLast int64
}

// returned publishes records and notes where they have come.
type returned struct {
	client *kgo.Client
	mu     sync.Mutex
	moves  map[int32]*offsetMove
	err    error // the first

	// ends are those of the topic before the first record. A new topic has none.
	ends map[int32]kadm.ListedOffset
	// isCompacted tells that other producers must not write meanwhile, and isShared that one has.
	isCompacted, isShared bool
	// bytes is how much each partition has got.
	bytes map[int32]int64
	// uncounted is how many acknowledged records are not in bytes yet. counted gets a signal when it falls.
	uncounted int
	counted   chan struct{}
}

// OnProduceBatchWritten implements kgo.HookProduceBatchWritten.
func (b *returned) OnProduceBatchWritten(_ kgo.BrokerMetadata, _ string, partition int32, m kgo.ProduceBatchMetrics) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.bytes[partition] += int64(batch.HeaderLen + m.CompressedBytes)
	b.uncounted -= m.NumRecords

	select {
	case b.counted <- struct{}{}:
	default:
	}
}

// awaitCounts waits for the client's last calls of the hook, which its Flush does not.
func (b *returned) awaitCounts() {
	const within = 10 * time.Second
	deadline := time.After(within)

	for {
		b.mu.Lock()
		uncounted := b.uncounted
		b.mu.Unlock()
		if uncounted <= 0 {
			return
		}

		select {
		case <-b.counted:
		case <-deadline:
			return
		}
	}
}

// checkSize fails if retention.bytes may delete the records again. They are compressed anew, and can take more room than before.
func (b *returned) checkSize(topic string, inForce map[string]string) error {
	limit, err := strconv.ParseInt(inForce["retention.bytes"], 10, 64)
	if err != nil || limit < 0 || !strings.Contains(inForce["cleanup.policy"], "delete") {
		return nil
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	for _, n := range slices.Sorted(maps.Keys(b.bytes)) {
		if b.bytes[n] > limit {
			return fmt.Errorf("partition %d of topic %s has got %d bytes, and its retention.bytes is %d, so its oldest records may be deleted again at once. "+
				"To keep them, delete the topic, create it with retention.bytes=-1, and run this again", n, cli.Shown(topic), b.bytes[n], limit)
		}
	}
	return nil
}

func (b *returned) failure() error { b.mu.Lock(); defer b.mu.Unlock(); return b.err }

func (b *returned) sink(partition int32) (replay.Sink, func() error) {
	return func(offset int64, r *batch.Record) error {
		record := &kgo.Record{Partition: partition, Timestamp: time.UnixMilli(r.Timestamp), Key: owned(r.Key), Value: owned(r.Value)}
		for _, h := range r.Headers {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: string(h.Key), Value: owned(h.Value)})
		}
		b.client.Produce(context.Background(), record, func(r *kgo.Record, err error) { b.note(r, offset, err) }) // waits while much is on its way
		return b.failure()
	}, func() error { return nil }
}

// owned is a copy; nil stays nil.
func owned(p []byte) []byte {
	if p == nil {
		return nil
	}
	return append([]byte{}, p...)
}

// note is called in the order of each partition.
func (b *returned) note(r *kgo.Record, old int64, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		b.err = cmp.Or(b.err, cli.Refused(err, ""))
		return
	}
	m := b.moves[r.Partition]
	if m == nil {
		m = &offsetMove{oldFirst: old, newFirst: r.Offset}
		b.moves[r.Partition] = m
	}

	if r.Offset != b.ends[r.Partition].Offset+m.records {
		b.isShared = true
	}
	if b.isShared && b.isCompacted {
		b.err = cmp.Or(b.err, errOvertaken)
	}

	b.uncounted++
	m.records++
	m.oldLast, m.newLast = old, r.Offset
}

// print says how old offsets map to new ones.
func (b *returned) print(out io.Writer, topic string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var numbers []int32
	for n := range b.moves {
		numbers = append(numbers, n)
	}
	slices.Sort(numbers)
	for _, n := range numbers {
		m := b.moves[n]
		how := fmt.Sprintf("each is %d less", m.oldFirst-m.newFirst)
		switch {
		case m.newLast-m.newFirst >= m.records:
			how = "with other producers' records between them"
		case m.oldLast-m.oldFirst != m.newLast-m.newFirst:
			how = "without the gaps that there were"
		case m.oldFirst == m.newFirst:
			how = "as they were"
		case m.oldFirst < m.newFirst:
			how = fmt.Sprintf("each is %d more", m.newFirst-m.oldFirst)
		}
		_, _ = fmt.Fprintf(out, "%s/%d  %d records, offsets %d to %d are now %d to %d: %s\n", cli.Shown(topic), n, m.records, m.oldFirst, m.oldLast, m.newFirst, m.newLast, how)
	}
	_, _ = fmt.Fprintf(out, "Groups that had read %s: set them where they were with thermocline group reset-offsets.\n", cli.Shown(topic))
}
