package survivor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
)

// mendMetadata gives a re-formed etcd what the lost majority had committed without this
// member and after the bucket's newest cut, as far as the shards have it. A topic
// that has taken a record is in a shard.
func (p *Plan) mendMetadata(ctx context.Context) error {
	o := &p.o
	c := o.View.Cluster()
	if err := metadata.SignAllOff(ctx, o.Metadata); err != nil {
		return err
	}
	if len(p.Shards) < len(c.Shards) {
		return nil // a row names the shard of each partition, and only some are known here
	}
	for _, t := range p.topics() {
		if onlyLent := len(t.Shards) == 0; onlyLent || p.knows(t.Revision) || p.deleted(t.ID) {
			continue
		}
		if err := p.mendTopic(ctx, t); err != nil {
			return fmt.Errorf("topic %s: %w", t.Name, err)
		}
	}
	return nil
}

// knows tells whether the metadata have lived to see a revision.
func (p *Plan) knows(revision int64) bool { return revision != 0 && revision <= p.known }

// deleted tells whether the metadata have had a topic, and have it no more.
func (p *Plan) deleted(id metadata.TopicID) bool {
	had := slices.ContainsFunc(p.Shards, func(s *Shard) bool { return s.FromStore && p.knows(s.stored.Revisions[id]) })
	return had && p.o.View.TopicByID(id) == nil || p.o.View.WasDeleted(id)
}

// topics are the rows as the shards have them. Revision is 0 where they do not know it.
func (p *Plan) topics() map[metadata.TopicID]*metadata.Topic {
	rows := map[metadata.TopicID]*metadata.Topic{}
	for _, s := range p.Shards {
		for _, t := range s.State.Topics() {
			if rows[t.ID] == nil {
				rows[t.ID] = &metadata.Topic{Name: t.Name, ID: t.ID, Created: time.Now(), ReplicationFactor: -1}
			}
			if row := rows[t.ID]; t.Revision >= row.Revision {
				row.Config, row.Revision = t.Config, t.Revision
			}
		}
		for _, k := range s.State.Keys() {
			place(rows[k.Topic], k, s.Row.ID)
		}
	}
	for _, s := range p.Shards { // what is on its way belongs to its source, which mends the row
		for _, k := range partition.MovesOf(s.State).Frozen() {
			place(rows[k.Topic], k, s.Row.ID)
		}
	}
	return rows
}

// place puts a partition into its row. Those before it that no shard has made yet have no
// records, and may be anywhere.
func place(row *metadata.Topic, k partition.Key, at metadata.ShardID) {
	for len(row.Shards) <= int(k.Partition) {
		row.Shards = append(row.Shards, at)
	}
	row.Shards[k.Partition] = at
}

// mendTopic writes what shards know of a topic, and the metadata does not.
func (p *Plan) mendTopic(ctx context.Context, t *metadata.Topic) error {
	store := p.o.Metadata
	row, err := metadata.GetTopic(ctx, store, t.Name)
	switch {
	case errors.Is(err, metadata.ErrNotFound):
	case err != nil:
		return err
	case row.ID == t.ID:
		_, err := metadata.UpdateTopic(ctx, store, t.Name, func(row *metadata.Topic) error {
			if t.Revision != 0 {
				row.Config = t.Config
			}
			row.Shards = append(row.Shards, t.Shards[min(len(row.Shards), len(t.Shards)):]...)
			return nil
		})
		return err
	case t.Revision == 0:
		return nil // nothing says which of the two is the later one
	default: // the name was used again
		if _, _, err := metadata.DeleteTopic(ctx, store, row.Name, row.ID); err != nil {
			return err
		}
	}
	p.o.Say("topic %s is unknown to this broker's etcd, and taken from its shards", t.Name)
	_, err = metadata.CreateTopic(ctx, store, *t)
	return err
}
