package backend

import (
	"context"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/wal/shard"
)

// ColdPart names the part of a partition that is in the object store, as of one view.
func ColdPart(v *partition.View) index.Partition {
	return index.Partition{
		Manifest:  v.Manifest,
		Ref:       v.Ref,
		LogStart:  v.LogStart,
		TieredEnd: v.TieredEnd,
		Cleaned:   v.GapsBelow(),
		Loans:     v.Loans,
	}
}

// BatchAt returns the batch that ref names within its entry's payload.
func BatchAt(payload shard.PayloadView, ref *partition.TailRef) ([]byte, error) {
	b := payload.Bytes()
	if uint64(ref.Pos)+uint64(ref.Len) > uint64(len(b)) {
		return nil, shard.ErrPayload
	}
	return b[ref.Pos : ref.Pos+ref.Len : ref.Pos+ref.Len], nil
}

// EpochEnd finds the largest leader epoch that is not above the given one, and its end offset.
// It may read the object store. It leaves in v the view that the result is from.
func (s *Partitions) EpochEnd(ctx context.Context, t *Target, v *partition.View, epoch int32) (int32, int64, error) {
	if epoch < 0 {
		return -1, -1, nil
	}

	now, ok := t.Replica.State().View(t.Key)
	if !ok {
		return -1, -1, t.Missing()
	}
	*v = now

	if found, end, ok := v.EpochEnd(epoch); ok {
		return found, end, nil
	}
	if v.TieredEnd == v.LogStart {
		return epoch, v.LogStart, nil
	}

	found, end, ok, err := s.Cold.EpochEnd(ctx, ColdPart(v), epoch)
	if err != nil || ok {
		return found, end, err
	}
	// Compaction may have removed all records of the epoch. Their readers must not go back.
	return epoch, max(end, v.LogStart), nil
}
