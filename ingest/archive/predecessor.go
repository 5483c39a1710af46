package archive

import (
	"context"
	"errors"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// IsPredecessorsStore tells whether a store belongs to a cluster that a restored or promoted one has replaced.
//
// Both have one id and one marker. Say that a copy is promoted at checkpoint 4, while the old site goes on to 11.
// The old store then has every number that the new site expects, but none of those checkpoints is the new site's.
func IsPredecessorsStore(ctx context.Context, store object.Store, own metadata.ClusterInfo) (bool, error) {
	if own.Restored.Cut == 0 {
		return false, nil
	}

	cuts, err := Cuts(ctx, store, own.ID)
	if err != nil {
		return false, err
	}

	predecessor := "" // its owner
	for _, info := range cuts {
		if info.Number < own.Restored.Cut {
			break
		}

		head, err := ReadHead(ctx, store, own.ID, info.Number)
		switch {
		case tellsNothing(err):
			continue
		case err != nil, head.Owner == own.Owner:
			return false, err
		case head.Owner == predecessor:
			continue
		}

		// A later cluster may have taken the store over.
		earlier, err := IsOfEarlierCluster(ctx, store, own, info.Number)
		if tellsNothing(err) {
			continue
		}
		if !earlier {
			return false, err
		}
		predecessor = head.Owner
	}
	return predecessor != "", nil
}

// tellsNothing is true of the errors of a checkpoint that is gone, damaged, or of a later release.
func tellsNothing(err error) bool {
	return errors.Is(err, object.ErrNotFound) || errors.Is(err, format.ErrCorrupt) || errors.Is(err, format.ErrVersion)
}

// IsOfEarlierCluster tells whether a checkpoint's cluster was founded before another one.
func IsOfEarlierCluster(ctx context.Context, store object.Store, than metadata.ClusterInfo, number uint64) (bool, error) {
	cut, err := ReadCut(ctx, store, than.ID, number)
	if err != nil {
		return false, err
	}

	theirs, err := metadata.CutCluster(Rows(cut))
	return err == nil && theirs.Restored.Cut < than.Restored.Cut, err
}
