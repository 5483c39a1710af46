package offsetlog

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group"
	"thermocline/ingest/partition"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// placeholderGroup does not exist, so its tombstone changes nothing for any reader. Kafka writes the
// same record when it deletes a group.
const placeholderGroup = "__thermocline_placeholder"

// feed fills one partition within one term. Its goroutine owns all but the inbox, and others may read start.
type feed struct {
	l       *Log
	replica Replica
	key     partition.Key
	term    uint64
	ctx     context.Context
	stop    context.CancelFunc
	wake    chan struct{}
	in      inbox

	export  *group.Export
	pending *batch.Builder
	// number is that of the slot's last write that the partition has.
	number uint64
	// whole is where the slot was last appended whole, and start where new readers begin.
	whole int64
	start atomic.Int64
	// trimTo is what start was at trimmedAt.
	trimTo    int64
	trimmedAt time.Time
	// wholeBytes is what that took, and bytes what has been appended from there on.
	wholeBytes, bytes int
}

// inbox is what has come since a feed looked last.
type inbox struct {
	writes []write
	bytes  int
	// newest is the number of the last write, also if there was no room for it.
	newest   uint64
	caughtUp chan struct{}
	read     time.Time
	ended    bool
}

type write struct {
	number  uint64
	records []partition.CoordinatorRecord
}

func (f *feed) nudge() {
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

func (f *feed) take() inbox {
	f.l.mu.Lock()
	defer f.l.mu.Unlock()
	in := f.in
	f.in = inbox{read: in.read}
	return in
}

func (f *feed) run() error {
	f.pending = batch.NewBuilder(batch.BuilderOptions{})
	if err := f.appendSlot(); err != nil {
		return err
	}

	f.start.Store(f.whole)
	f.trimTo = f.whole
	f.trimmedAt = f.l.now()

	tick := time.NewTicker(idleLook)
	defer tick.Stop()
	for {
		select {
		case <-f.ctx.Done():
			return f.ctx.Err()
		case <-f.wake:
		case <-tick.C:
		}

		in := f.take()
		idle := f.l.now().Sub(in.read) > idleAfter
		err := f.appendWrites(&in)
		if err == nil && (idle || f.l.now().Sub(f.trimmedAt) >= trimEvery) {
			err = f.trim(idle)
		}

		if in.caughtUp != nil {
			close(in.caughtUp)
		}
		if err != nil || idle {
			return err
		}
	}
}

// view is the partition, while it and its slot are led here.
func (f *feed) view() (partition.View, error) {
	v, ok := f.replica.State().View(f.key)
	lead := f.replica.Leadership()
	if !ok || v.Frozen || !lead.Ready || lead.Term != f.term {
		return v, shard.ErrNotLeader
	}
	return v, nil
}

// appendSlot appends all that the slot has.
func (f *feed) appendSlot() error {
	slot := f.replica.State().Slot(uint32(f.key.Partition))
	v, err := f.view()
	if err != nil {
		return err
	}
	if slot.Moving {
		return partition.ErrMoving
	}

	f.export = group.NewExport()
	f.number = slot.Number
	f.whole = v.HW
	f.bytes = 0
	for key, value := range slot.All() {
		if err := f.add(f.export.Put(key, value)); err != nil {
			return err
		}
	}

	if err := f.add(f.export.Groups()); err != nil {
		return err
	}

	// Some monitors, such as kminion, wait for the record before each partition's end. A partition that
	// has had records therefore gets one even if its slot is empty.
	if f.bytes == 0 && f.pending.Len() == 0 && v.HW > 0 {
		key := kmsg.GroupMetadataKey{Version: 2, Group: placeholderGroup}
		f.pending.Add(f.l.now().UnixMilli(), key.AppendTo(nil), nil)
	}

	err = f.flush()
	f.wholeBytes = f.bytes
	return err
}

func (f *feed) appendWrites(in *inbox) error {
	for _, w := range in.writes {
		if w.number != f.number+1 {
			continue // the partition has it, or lacks the one before
		}

		for _, r := range w.records {
			if err := f.add(f.export.Put(r.Key, r.Value)); err != nil {
				return err
			}
		}
		if err := f.add(f.export.Groups()); err != nil {
			return err
		}
		f.number++
	}

	err := f.flush()
	switch {
	case err != nil:
	case in.newest > f.number: // A deletion may be missing, so all that is older is out of date.
		err = f.appendSlot()
		f.start.Store(f.whole)
	case f.bytes > renewBytes+renewFactor*f.wholeBytes:
		f.start.Store(f.whole)
		err = f.appendSlot()
	}
	return err
}

func (f *feed) add(records []group.Exported) error {
	for _, r := range records {
		f.pending.Add(f.l.now().UnixMilli(), r.Key, r.Value)
		if f.pending.Size() < batchBytes {
			continue
		}
		if err := f.flush(); err != nil {
			return err
		}
	}
	return nil
}

func (f *feed) flush() error {
	b := f.pending.Build()
	if b == nil {
		return nil
	}

	f.bytes += len(b)
	info := batch.Info{Records: b.Count(), MaxTimestamp: b.MaxTimestamp(), Uncompressed: len(b.Records())}
	return f.propose(shard.ClassClient, &partition.Produce{Key: f.key, Batch: b, Info: info})
}

// trim deletes what was out of date at the last trim, or all.
func (f *feed) trim(all bool) error {
	v, err := f.view()
	end := f.trimTo
	if all {
		end = v.HW
	}
	f.trimTo = f.start.Load()
	f.trimmedAt = f.l.now()

	if err != nil || v.LogStart >= end {
		return err
	}
	return f.propose(shard.ClassControl, &partition.DeleteRecords{Key: f.key, Offset: end})
}

func (f *feed) propose(class shard.Class, command any) error {
	_, err := f.view()
	if err == nil {
		_, err = shard.DoOne(f.ctx, f.replica, class, f.replica.State().Size(command), command)
	}
	return err
}
