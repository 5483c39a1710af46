package survivor

import (
	"context"
	"errors"
	"fmt"

	"thermocline/ingest/archive"
	"thermocline/ingest/insync"
	"thermocline/ingest/insync/witness"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/wal/shard"
)

// The record of an in-sync set says that a replica had all that was acknowledged, not that this
// data directory has: it may be an older copy. So the log is also held against the brokers'
// progress objects, the shard's segments and its snapshots, each of which is enough to deny the proof.

// lifeBits of a Raft index count the entries between two restores.
const lifeBits = 32

// restoreRemedy is for data directories that were all put back from before a recovery or a restore.
const restoreRemedy = "If no data directory of since then is left, `thermocline restore` brings the cluster back from the store"

var errRebuiltElsewhere = fmt.Errorf("%w, on another broker or by a restore: start this one as usual, beside those. %s", insync.ErrRebuilt, restoreRemedy)

// checkStore fails for a copy, and for another site's store. Neither knows what the lost brokers have acknowledged.
func checkStore(ctx context.Context, o *Options) error {
	copied, err := restore.CheckOwnStore(ctx, o.Store, o.View)
	if copied != nil {
		return fmt.Errorf("%s is a copy that `thermocline store copy` has made, and may lack the newest records: use the store that the broker ran with. "+
			"If that is lost too, run `thermocline promote`: %w", o.Store, marker.ErrOtherStore)
	}
	return err
}

// readProgress reads the progress objects, by their names too, in case a listing lacks one.
func (p *Plan) readProgress(ctx context.Context) (err error) {
	c := p.o.View.Cluster()
	var brokers []metadata.BrokerID
	for _, b := range c.Brokers {
		brokers = append(brokers, b.ID)
	}
	p.progress, err = witness.Read(ctx, p.o.Store, c.Info.ID, brokers...)
	return err
}

// checkRollback sets rolledBack if the store knows of acknowledged entries that the log lacks.
func (s *Shard) checkRollback(ctx context.Context, p *Plan) error {
	o := &p.o
	cluster := s.ledger.Cluster
	end, term := s.remains.End()
	known := p.progress.Shard(s.Row.ID)
	for _, at := range known {
		if end > 0 && shard.LaterIncarnation(at.Term, max(term, s.remains.Hard.Term)) {
			return errRebuiltElsewhere
		}
	}

	uploaded, err := witness.Uploaded(ctx, o.Store, cluster, s.Row.ID, &s.remains.RecoveredShard)
	if err != nil {
		return err
	}

	snapshots, err := archive.Snapshots(ctx, o.Store, cluster, uint32(s.Row.ID))
	if err != nil {
		return err
	}
	for _, n := range snapshots {
		if n.Number>>lifeBits == end>>lifeBits { // else it is a restore's, which was given up
			known = append(known, shard.Position{Term: n.Term, Acknowledged: n.Number})
		}
	}

	s.copied = o.Directory != nil && o.Directory.Copied() && !p.progress.StoppedWith(o.Self.Broker, o.Directory.StopToken())
	s.uploaded = uploaded.Index
	s.rolledBack = s.remains.Check(append(known, uploaded))
	return nil
}

// unusable tells whether the state from the log cannot be served beside what the store has: the
// store has segments of another history, or has since deleted objects that the state refers to.
// superseded: the shard went on beyond the log.
func (s *Shard) unusable(ctx context.Context, o *Options, stored *restore.Shard, superseded bool) (bool, error) {
	if errors.Is(s.rolledBack, shard.ErrDiverged) && stored.Stored > s.State.Manifest().TieredIndex {
		o.Say("shard %d: its log has diverged from the store, whose records are kept: what only the log has is given up", s.Row.ID)
		return true, nil
	}
	if !superseded {
		return false, nil
	}

	err := tiering.Revertible(ctx, o.Store, s.ledger.Cluster, stored.State.Manifest(), s.State.Manifest())
	if errors.Is(err, object.ErrNotFound) {
		o.Say("shard %d: its log refers to objects that have been replaced and deleted since: what only the log has is given up", s.Row.ID)
		return true, nil
	}
	return false, err
}
