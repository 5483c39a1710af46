package replay

import (
	"context"
	"slices"
	"time"

	"thermocline/ingest/partition"
	"thermocline/wal/sleep"
)

const (
	// uploadWithin is longer than a record takes into the bucket with the default settings.
	uploadWithin = 90 * time.Second
	// uploadCheckEvery is the pause between two checks for an upload.
	uploadCheckEvery = 3 * time.Second
)

// AwaitUploads takes out of t.Lost the records that were only on their way: a running cluster's snapshots
// know of records before they are uploaded. Nothing else tells these from the last records of a cluster that
// has failed, so it waits for young ones to arrive, and calls waiting before it does. again finds the topic once more.
func (t *Topic) AwaitUploads(ctx context.Context, again func(context.Context) (*Topic, error), waiting func()) error {
	began := time.Now()
	var deadline time.Time
	for _, l := range t.Lost {
		due := time.UnixMilli(min(l.WrittenUnixMilli, began.UnixMilli())).Add(uploadWithin)
		if t.unsent(l) && due.After(deadline) {
			deadline = due
		}
	}

	for first := true; slices.ContainsFunc(t.Lost, t.unsent); first = false {
		// The first check is made however old they are: the replay may have taken long.
		now, err := again(ctx)
		if err != nil {
			return err
		}

		t.Lost = slices.DeleteFunc(t.Lost, func(l partition.Lost) bool { return t.unsent(l) && now.continues(t) && now.has(l) })
		if !slices.ContainsFunc(t.Lost, t.unsent) || time.Now().After(deadline) {
			break
		}

		if first {
			waiting()
		}
		if !sleep.For(ctx, uploadCheckEvery) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// unsent tells records that the bucket has never had.
func (t *Topic) unsent(l partition.Lost) bool { return !t.gapped[l.Key.Partition] }

// has tells whether the bucket has come past these records.
func (t *Topic) has(l partition.Lost) bool {
	return t.ID == l.Key.Topic && slices.ContainsFunc(t.Partitions, func(p Partition) bool { return p.Number == l.Key.Partition && p.TieredEnd >= l.To })
}
