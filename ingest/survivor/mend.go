package survivor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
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
	// Of two topics with one name, the later one comes last.
	byRevision := func(a, b *metadata.Topic) int { return cmp.Compare(uint64(a.Revision-1), uint64(b.Revision-1)) }
	for _, t := range slices.SortedFunc(maps.Values(p.topics()), byRevision) {
		var err error
		switch {
		case len(t.Shards) == 0: // it is only lent
		case p.deleted(t):
			o.Say("topic %s (%s) was deleted after what its shards have, and stays deleted", t.Name, t.ID)
			err = metadata.MarkDeleted(ctx, o.Metadata, t)
		case !p.knows(t.Revision):
			err = p.mendTopic(ctx, t)
		}
		if err != nil {
			return fmt.Errorf("topic %s: %w", t.Name, err)
		}
	}
	return nil
}

// knows tells whether the metadata have lived to see a revision.
func (p *Plan) knows(revision int64) bool { return revision != 0 && revision <= p.known }

// deleted tells whether the metadata have had a topic, and have it no more.
func (p *Plan) deleted(t *metadata.Topic) bool {
	return p.o.View.TopicByID(t.ID) == nil && (p.knows(t.Revision) || p.former[t.ID] || p.o.View.WasDeleted(t.ID))
}

// madeAfter tells which of two topics with one name is the later one, where no revision does. A
// shard numbers its partitions in the order in which they were made.
func (p *Plan) madeAfter(t, other metadata.TopicID) (after, known bool) {
	otherHasRecords := false
	for _, s := range p.Shards {
		refs := map[metadata.TopicID]format.PartitionRef{}
		for _, b := range s.Partitions() {
			refs[b.Key.Topic] = b.Ref
			otherHasRecords = otherHasRecords || b.Key.Topic == other && b.LogEnd > b.LogStart
		}
		if refs[t] != 0 && refs[other] != 0 {
			return refs[t] > refs[other], true
		}
	}
	return !otherHasRecords, !otherHasRecords // nothing is lost with an empty one
}

// topics are the rows as the shards have them. Revision is 0 where they do not know it.
func (p *Plan) topics() map[metadata.TopicID]*metadata.Topic {
	rows := map[metadata.TopicID]*metadata.Topic{}
	for _, s := range p.Shards {
		for _, t := range s.State.Topics() {
			if rows[t.ID] == nil {
				rows[t.ID] = &metadata.Topic{Name: t.Name, ID: t.ID, Created: time.Now(), ReplicationFactor: -1}
			}
			if s.FromStore { // whose state has forgotten them
				t.Revision = s.stored.Revisions[t.ID]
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
	default: // the name was used again
		after, known := true, true
		if t.Revision == 0 {
			after, known = p.madeAfter(t.ID, row.ID)
		}
		if !known {
			p.o.Say("two topics are called %s, and nothing tells which is the later one: %s is served, and the records of %s stay in their shards", t.Name, row.ID, t.ID)
			return nil
		}
		if !after {
			return metadata.MarkDeleted(ctx, store, t)
		}
		if _, _, err := metadata.DeleteTopic(ctx, store, row.Name, row.ID); err != nil {
			return err
		}
	}
	p.o.Say("topic %s is unknown to this broker's etcd, and taken from its shards", t.Name)
	_, err = metadata.CreateTopic(ctx, store, *t)
	return err
}
