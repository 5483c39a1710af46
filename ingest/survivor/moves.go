package survivor

import (
	"context"
	"errors"
	"fmt"

	"thermocline/ingest/move"
	"thermocline/ingest/partition"
)

// resumeMoves has the shards without a proof reckon with the moves that they may have lost.
func (p *Plan) resumeMoves(ctx context.Context) error {
	if p.Proven() {
		return nil
	}
	intents, err := p.intents(ctx)
	if err != nil {
		return err
	}
	for _, s := range p.Shards {
		if s.Doubt == "" {
			continue
		}
		moves := partition.MovesOf(s.State)
		for _, b := range moves.Resume(intents, p.o.View.TopicByID) {
			p.o.Say("%s/%d had just moved to shard %d, which has lost that: its records from offset %d on are given up", b.Topic, b.Key.Partition, s.Row.ID, b.LogStart)
		}
		if out, _ := moves.Pending(); moves.InDoubt() {
			p.o.Say("shard %d: %d partitions may have moved to shard %d, and take no writes until that has a leader to say so", s.Row.ID, len(moves.Frozen()), out.Shard)
		}
	}
	return nil
}

// intents are the newest one of each shard that has any.
func (p *Plan) intents(ctx context.Context) (list []*partition.Intent, _ error) {
	c := p.o.View.Cluster()
	for _, row := range c.Shards {
		switch in, err := (move.Intents{Store: p.o.Store, Cluster: c.Info.ID}).Newest(ctx, row.ID); {
		case errors.Is(err, move.ErrDamagedIntent):
			return nil, fmt.Errorf("%w. Delete that object to go on without it: partitions that were leaving shard %d may then be in two shards", err, row.ID)
		case err != nil:
			return nil, fmt.Errorf("the last move out of shard %d: %w", row.ID, err)
		case in != nil:
			list = append(list, in)
		}
	}
	return list, nil
}
