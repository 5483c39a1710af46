package survivor

import (
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/shard"
)

// ErrUnproven refuses a recovery that may lose what was acknowledged. Nothing is changed.
var ErrUnproven = errors.New("it cannot be proven that this broker has all that was acknowledged")

// Carry rebuilds the plan's shards. Without acceptLoss it returns ErrUnproven unless all are
// proven complete. After any other error the broker must not run until it has succeeded.
func (p *Plan) Carry(ctx context.Context, acceptLoss bool) error {
	if !p.Proven() && !acceptLoss {
		return ErrUnproven
	}
	if err := p.claim(ctx); err != nil {
		return err
	}
	if !p.Proven() {
		if err := p.deleteAgain(ctx); err != nil {
			return err
		}
	}
	if p.o.Reformed {
		if err := p.progress.ResetEtcd(ctx, p.o.Store, p.o.View.Cluster().Info.ID, p.o.Self.Broker); err != nil {
			return err
		}
		if err := p.mendMetadata(ctx); err != nil {
			return err
		}
	}
	if !p.Proven() {
		p.endTransactions()
		p.lowerOffsets()
		p.dismissConsumers()
		p.completeShareGroups()
		p.warnOfOffsets(ctx)
		if err := p.planGaps(); err != nil {
			return err
		}
	}
	for _, s := range p.Shards {
		if s.Doubt != "" && restore.KnowSequenceGaps(p.o.View.Cluster().Brokers) {
			partition.StoredOf(s.State).AllowSequenceGaps()
		}

		index, err := s.rebuild(shard.ReplicaID(p.o.Self.ID))
		if err == nil && s.Doubt != "" {
			err = p.storeSnapshot(ctx, s, index)
		}
		if err != nil {
			return fmt.Errorf("shard %d: %w", s.Row.ID, err)
		}
	}
	for _, s := range p.Shards {
		if err := metadata.RebuildShard(ctx, p.o.Metadata, s.Row.ID, p.o.Self, s.incarnation); err != nil {
			return err
		}
	}
	return nil
}

// claim fences the shards' former leaders. If one has done without the survivor since Look,
// it lives: then all claims are taken back.
func (p *Plan) claim(ctx context.Context) error {
	for i, s := range p.Shards {
		proven := s.Doubt == ""
		if err := s.ledger.Claim(ctx, s.term(), p.o.Self.ID, !proven, time.Now()); err != nil {
			return err
		}
		if _, err := s.prove(ctx, &p.o); err != nil {
			return err
		}
		if !proven || s.Doubt == "" {
			continue
		}
		for _, claimed := range p.Shards[:i+1] {
			if err := claimed.ledger.Withdraw(ctx, claimed.term()); err != nil {
				return err
			}
		}
		return fmt.Errorf("%w: a leader of shard %d has just recorded its in-sync set, so its majority lives", ErrUnproven, s.Row.ID)
	}
	return nil
}

// rebuild returns the index of the snapshot with which the new incarnation begins.
func (s *Shard) rebuild(self shard.ReplicaID) (uint64, error) {
	if at := s.State.Status().Index; s.FromStore {
		if err := s.remains.Replace(shard.First{State: s.State, Index: at, Term: s.term()}, self); err != nil {
			return 0, err
		}
		return at, s.remains.AppendCommands(s.State, at, s.term(), time.Now().UnixMilli(), s.gaps)
	}
	// As in a restore, the terms account for the incarnations that this state knows nothing of.
	if err := s.State.Outlive(max(restore.Above, int64(s.term())-int64(s.State.Status().Term))); err != nil {
		return 0, err
	}
	if err := s.remains.Rebuild(s.State, self, s.term(), s.above); err != nil {
		return 0, err
	}
	at := s.State.Status().Index
	return at, s.remains.AppendCommands(s.State, at, s.term(), time.Now().UnixMilli(), append(s.markers, s.gaps...))
}

// storeSnapshot brings the new incarnation's first snapshot into the bucket. After a loss its segments
// do not continue the former one's snapshots, with which a restore or a replay would else read them.
func (p *Plan) storeSnapshot(ctx context.Context, s *Shard, index uint64) (err error) {
	f, err := p.o.FS.Open(path.Join(p.o.Dir, shard.SnapshotName(s.remains.Shard, index, 0)))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	name, err := archive.PutSnapshot(ctx, p.o.Store, s.ledger.Cluster, f, format.Name{Shard: uint32(s.Row.ID), Term: s.term(), Number: index})
	if err != nil {
		return err
	}
	err = metadata.WriteSnapshotPointer(ctx, p.o.Metadata, metadata.SnapshotPointer{Shard: s.Row.ID, Object: name.Key(), Index: index, Term: s.term()})
	if errors.Is(err, metadata.ErrFenced) { // an earlier try has come as far
		return nil
	}
	return err
}
