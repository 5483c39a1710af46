package restore

import (
	"time"

	"thermocline/ingest/archive"
	"thermocline/metadata"
	"thermocline/tiering/object"
)

// date says how recent the plan is. newestSegments has the last segment of each shard.
//
// It goes by the times that are written in the objects. A copy of the bucket has the modification
// times of the copying, and nothing tells a copy from the original, so those are only upper bounds.
func (p *Plan) date(o *Options, newestSegments []object.Info) error {
	cluster, err := metadata.CutCluster(cutRows(p.Cut))
	if err != nil {
		return err
	}

	checkpoint := p.Cut.UnixMilli
	groups, complete, uploaded := checkpoint, checkpoint, int64(0)
	for i, s := range p.Shards {
		state := s.stateUntil(checkpoint)
		records := state
		for _, lost := range s.Lost {
			records = min(records, lost.WrittenUnixMilli)
		}

		groups = min(groups, state)
		complete = min(complete, records)
		uploaded = max(uploaded, s.uploadedUntil(records, checkpoint, newestSegments[i].ModifiedUnixMilli))
	}

	for _, then := range p.rewoundTo {
		groups = min(groups, then)
	}
	if !o.To.IsZero() { // a past moment lacks the later segments
		uploaded = min(uploaded, checkpoint)
	}

	if p.Copy != nil { // the copier knows when it read the source
		uploaded = min(uploaded, p.Copy.AsOf.UnixMilli())
	}

	// Nothing can be missing from before the cluster existed.
	created := min(cluster.Created.UnixMilli(), checkpoint)
	p.GroupsAsOf = time.UnixMilli(max(groups, created))
	p.CompleteUntil = time.UnixMilli(max(complete, created))
	p.Uploaded = time.UnixMilli(uploaded)
	return nil
}

// stateUntil is the time up to which the shard's snapshot has every change, in Unix ms.
func (s *Shard) stateUntil(checkpoint int64) int64 {
	if (s.active || s.ago > 0) && s.lastEntry > 0 {
		return s.lastEntry
	}

	// The shard may have been idle since its last entry. Otherwise its next snapshot was not due yet.
	return max(s.lastEntry, checkpoint-archive.SnapshotPauseMax.Milliseconds())
}

// uploadedUntil is how far the shard's segments are known to reach, in Unix ms. They have all
// records until complete, and the newest was stored at modified, which is 0 if there is none.
func (s *Shard) uploadedUntil(complete, checkpoint, modified int64) int64 {
	// Producers may choose timestamps in the future. A cluster that had lived for longer would have a later checkpoint.
	credible := min(modified, checkpoint+Quiet.Milliseconds())

	until := complete
	for _, timestamp := range s.stamps {
		if timestamp <= credible {
			until = max(until, timestamp)
		}
	}
	return min(until, modified)
}
