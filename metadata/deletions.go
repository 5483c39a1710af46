package metadata

import (
	"fmt"
	"slices"
)

// keyDeletions is a row that only checkpoints have: the ids of the topics that were deleted last, 16 bytes each.
const keyDeletions = "deletions"

// deletionsMax bounds that row to 16 KiB.
const deletionsMax = 1024

// WithDeletions returns a checkpoint's rows, with one more that lists the latest deletions that this view has seen.
//
// A row below deleted/ lasts only until the shards have let go of the topic. If a topic is created at second 1 and
// deleted at second 3, the checkpoints of seconds 0 and 5 would both know nothing of it. A restore would find its
// records in a segment, and take it for a topic that was created after the last checkpoint.
func (v *View) WithDeletions(rows []Row) []Row {
	v.mu.RLock()
	latest := v.topics.gone.latest(deletionsMax)
	v.mu.RUnlock()
	if len(latest) == 0 {
		return rows
	}

	row := Row{Key: keyDeletions}
	for _, id := range latest {
		row.Value = append(row.Value, id[:]...)
	}
	return withRow(rows, row)
}

// latest returns at most n ids, the newest first.
func (g *goneTopics) latest(n int) []TopicID {
	ids := make([]TopicID, min(n, len(g.ring)))
	for i := range ids {
		ids[i] = g.ring[(g.next+len(g.ring)-1-i)%len(g.ring)]
	}
	return ids
}

// CutTopicIDs returns the id of every topic that a checkpoint's rows know of, whether it exists or was deleted.
func CutTopicIDs(rows []Row) ([]TopicID, error) {
	const idBytes = len(TopicID{})

	var ids []TopicID
	for _, r := range rows {
		switch kindOf(r.Key) {
		case prefixTopics, prefixDeleted:
			t, err := decodeTopic(r)
			if err != nil {
				return nil, err
			}
			ids = append(ids, t.ID)

		case keyDeletions:
			if len(r.Value)%idBytes != 0 {
				return nil, fmt.Errorf("row %q of a checkpoint: expected ids of %d bytes, found %d bytes: %w", r.Key, idBytes, len(r.Value), ErrCorrupt)
			}
			for id := range slices.Chunk(r.Value, idBytes) {
				ids = append(ids, TopicID(id))
			}
		}
	}
	return ids, nil
}
