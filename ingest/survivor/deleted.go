package survivor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"thermocline/ingest/archive"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// checkpointsRead bounds the search for a deleted topic in the bucket's checkpoints.
const checkpointsRead = 64

// deleteAgain finds the topics that are back in the shards because those went back, although the metadata
// have seen them deleted, and has them deleted again. A missing row proves nothing. It takes a checkpoint
// that has the topic, and that these metadata have lived to see written.
func (p *Plan) deleteAgain(ctx context.Context) error {
	o := &p.o
	unknown := p.topics()
	maps.DeleteFunc(unknown, func(id metadata.TopicID, t *metadata.Topic) bool {
		return len(t.Shards) == 0 || o.View.TopicByID(id) != nil || o.Reformed && p.deleted(t)
	})
	if len(unknown) == 0 {
		return nil
	}

	cluster := o.View.Cluster().Info.ID
	seen := o.View.Cuts().Newest
	checkpoints, err := archive.Cuts(ctx, o.Store, cluster)
	if err != nil {
		return err
	}
	checkpoints = slices.DeleteFunc(checkpoints, func(c archive.CutInfo) bool { return c.Number > seen })

	for _, c := range checkpoints[:min(len(checkpoints), checkpointsRead)] { // the newest first
		had, err := topicsOf(ctx, o.Store, cluster, c.Number)
		if err != nil {
			return err
		}

		for _, id := range had {
			t := unknown[id]
			delete(unknown, id)
			if t == nil {
				continue
			}
			if o.Reformed { // mendMetadata goes through all topics
				p.former[t.ID] = true
				continue
			}

			o.Say("topic %s (%s) was deleted after what its shards have, and stays deleted", t.Name, t.ID)
			if err := metadata.MarkDeleted(ctx, o.Metadata, t); err != nil {
				return fmt.Errorf("topic %s: %w", t.Name, err)
			}
		}

		if len(unknown) == 0 {
			break
		}
	}
	return nil
}

// topicsOf lists a checkpoint's topics, deleted ones too; none if it is gone or damaged.
func topicsOf(ctx context.Context, store object.Store, cluster string, number uint64) ([]metadata.TopicID, error) {
	checkpoint, err := archive.ReadCut(ctx, store, cluster, number)
	if errors.Is(err, object.ErrNotFound) || errors.Is(err, format.ErrCorrupt) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return metadata.CutTopicIDs(archive.Rows(checkpoint))
}
