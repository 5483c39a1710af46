package metadata

import (
	"context"
	"fmt"
	"slices"
)

// archived are the kinds of rows that go into the bucket: what a cluster is, and what
// was asked of it, and where its brokers are, so that who restores it can ask whether
// it still lives. What ends with the brokers, and secrets, stay out.
var archived = []string{
	keyCluster, keyStore, keyCoordinators, prefixBrokers, prefixTopics, prefixDeleted, prefixShards, prefixMoves, prefixConfigs,
}

// Archived is what goes into the bucket, as it was at one revision.
type Archived struct {
	Revision  int64
	Rows      []Row             // by key
	Snapshots []SnapshotPointer // by shard
}

// ReadArchived reads what goes into the bucket. It costs the store a listing of all.
func ReadArchived(ctx context.Context, s Store) (Archived, error) {
	l, err := s.List(ctx, "")
	if err != nil {
		return Archived{}, fmt.Errorf("metadata for the bucket: %w", err)
	}
	a := Archived{Revision: l.Revision}
	for _, r := range l.Rows {
		switch kind := kindOf(r.Key); {
		case kind == prefixSnapshots:
			p, err := decodeSnapshot(r)
			if err != nil {
				return Archived{}, err
			}
			a.Snapshots = append(a.Snapshots, p)
		case slices.Contains(archived, kind):
			a.Rows = append(a.Rows, r)
		}
	}
	return a, nil
}
