package tiering

import (
	"context"
	"errors"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// Missing returns the keys of the objects that a manifest needs and the store lacks, or has damaged or with
// another size. listed are sizes by a listing; whatever that does not confirm is asked for by name.
// runLost tells that no copy of some run can be read, so that its segments are not known.
func Missing(ctx context.Context, store object.Store, cluster string, m *format.Manifest, listed map[format.Name]int64) (keys []string, runLost bool, err error) {
	runLost, err = EachReference(ctx, store, cluster, m, func(r Reference) error {
		if size, ok := listed[r.Name]; ok && size == r.Size || r.Name.Kind == format.KindRun { // runs are read
			return nil
		}
		info, err := store.Head(ctx, format.ObjectKey(cluster, r.Name.Key()))
		if errors.Is(err, object.ErrNotFound) || errors.Is(err, object.ErrCorrupt) || err == nil && info.Size != r.Size {
			keys, err = append(keys, r.Name.Key()), nil
		}
		return err
	})
	return keys, runLost, err
}
