package metadata

import (
	"context"
	"slices"
)

// These work on a row as a view has seen it, and so spare the store a read. They return
// ErrFenced if the row has changed since; the function that reads it first is then to be used.

// ConfirmSeen returns nil if a topic's row is still the one that was seen.
func ConfirmSeen(ctx context.Context, s Store, t *Topic) error {
	_, err := s.Commit(ctx, Txn{Guards: []Guard{{Key: topicKey(t.Name), Revision: t.Stored().Revision}}})
	return err
}

// ConfigureSeen is UpdateTopic for a change of the config.
func ConfigureSeen(ctx context.Context, s Store, seen *Topic, config map[string]string) (_ *Topic, err error) {
	t := seen.Stored().Clone()
	key := topicKey(seen.Name)
	t.Config = config

	t.Revision, err = s.Commit(ctx, Txn{
		Guards: []Guard{{Key: key, Revision: t.Revision}},
		Writes: []Write{{Key: key, Value: encodeTopic(t)}},
	})
	return t, err
}

// DeleteSeen is DeleteTopic.
func DeleteSeen(ctx context.Context, s Store, seen *Topic) (revision int64, _ error) {
	t := seen.Stored()
	return s.Commit(ctx, Txn{
		Guards: []Guard{{Key: topicKey(t.Name), Revision: t.Revision}},
		Writes: []Write{{Key: topicKey(t.Name), Delete: true}, {Key: deletedKey(t.ID), Value: encodeTopic(t.deletion())}},
	})
}

// ReleaseSeen is ReleaseDeleted for a row of View.Deleted.
func ReleaseSeen(ctx context.Context, s Store, seen *Topic, shard ShardID) error {
	t := seen.Clone()
	key := deletedKey(seen.ID)
	w := Write{Key: key, Delete: true}
	t.Shards = slices.DeleteFunc(t.Shards, func(id ShardID) bool { return id == shard })
	if len(t.Shards) > 0 {
		w = Write{Key: key, Value: encodeTopic(t)}
	}

	_, err := s.Commit(ctx, Txn{Guards: []Guard{{Key: key, Revision: seen.Revision}}, Writes: []Write{w}})
	return err
}
