package survivor

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"thermocline/ingest/move"
	"thermocline/ingest/partition"
	"thermocline/metadata"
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
		for _, in := range intents {
			if moves.Lacks(in) {
				p.o.Say("shard %d: %s may have come from shard %d, which has them as they were then; what was written to them since may be missing", s.Row.ID, p.names(in.Keys), in.From)
			}
		}
		if out, _ := moves.Pending(); moves.InDoubt() {
			p.o.Say("shard %d: %s may have moved to shard %d, and are not served until that has a leader to say so", s.Row.ID, p.names(moves.Frozen()), out.Shard)
		}
	}
	return nil
}

// names lists the first few partitions for the operator.
func (p *Plan) names(keys []partition.Key) string {
	const few = 20
	var names []string
	for _, k := range keys[:min(len(keys), few)] {
		topic := metadata.TopicID(k.Topic).String()
		if t := p.o.View.TopicByID(k.Topic); t != nil {
			topic = t.Name
		}
		names = append(names, fmt.Sprintf("%s/%d", topic, k.Partition))
	}
	if len(keys) > few {
		names = append(names, fmt.Sprintf("and %d more", len(keys)-few))
	}
	return strings.Join(names, ", ")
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
