package survivor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"thermocline/ingest/restore"
	"thermocline/metadata"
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
		p.warnOfOffsets(ctx)
	}
	for _, s := range p.Shards {
		if err := s.rebuild(shard.ReplicaID(p.o.Self.ID)); err != nil {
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

func (s *Shard) rebuild(self shard.ReplicaID) error {
	if s.FromStore {
		return s.remains.Replace(shard.First{State: s.State, Index: s.State.Status().Index, Term: s.term()}, self)
	}
	// As in a restore, the terms account for the incarnations that this state knows nothing of.
	if err := s.State.Outlive(max(restore.Above, int64(s.term())-int64(s.State.Status().Term))); err != nil {
		return err
	}
	if err := s.remains.Rebuild(s.State, self, s.term(), s.above); err != nil {
		return err
	}
	return s.remains.AppendCommands(s.State, s.State.Status().Index, s.term(), time.Now().UnixMilli(), s.markers)
}
