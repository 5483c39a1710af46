package upkeep

import (
	"context"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// CompareOrphan holds what an unreferenced segment has of a partition against a shard's state.
func CompareOrphan(ctx context.Context, reader *index.Reader, state *partition.Set, x tiering.OrphanPart) tiering.Verdict {
	b := state.Bounds([]format.PartitionRef{x.Ref}, nil)[0]
	v, here := state.View(x.Key)
	switch {
	case !state.HasHad(x.Ref) || b.Exists && b.Key != x.Key:
		return tiering.Diverged
	case !here || v.Ref != x.Ref || x.LastOffset < v.LogStart: // deleted, moved away or expired
		return tiering.Redundant
	case x.LastOffset >= v.LogEnd:
		return tiering.Diverged
	case x.LastOffset >= v.TieredEnd:
		return tiering.Undecided
	case x.LastBatch == nil:
		return tiering.Redundant
	}

	theirs, err := x.LastBatch()
	if err != nil {
		return tiering.Undecided
	}
	if theirs == nil {
		return tiering.Redundant
	}

	cold := index.Partition{Manifest: v.Manifest, Ref: v.Ref, LogStart: v.LogStart, TieredEnd: v.TieredEnd, Cleaned: v.GapsBelow(), Loans: v.Loans}
	data, err := reader.Read(ctx, index.ReadRequest{Partition: cold, Offset: x.LastOffset, MaxBytes: 1, MinOne: true, Tentative: true, FromStore: true})
	if err != nil { // the orphan may be the copy that is still good
		return tiering.Undecided
	}
	defer data.Release()

	var header []byte
	for _, piece := range data.Pieces {
		header = append(header, piece[:min(len(piece), batch.HeaderLen-len(header))]...)
	}

	rewritten := x.Merged || theirs.BaseOffset() < v.GapsBelow()
	if differs(batch.Batch(header), theirs, rewritten) {
		return tiering.Diverged
	}
	return tiering.Redundant
}

// differs compares the header of the shard's batch with an orphan's batch. Compaction drops
// batches and records, but leaves a batch that stays its offset and its epoch.
func differs(own, theirs batch.Batch, rewritten bool) bool {
	if len(own) < batch.HeaderLen || own.BaseOffset() != theirs.BaseOffset() {
		return !rewritten
	}
	return own.LeaderEpoch() != theirs.LeaderEpoch() || !rewritten && own.CRC() != theirs.CRC()
}
