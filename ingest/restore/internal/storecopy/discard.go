package storecopy

import (
	"context"
	"fmt"
	"iter"
	"strings"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// Discard makes the store of a replaced site ready to be a copy of the promoted one's. It keeps the segments
// that both have: their names are never used twice. All else goes, since the two lives have given equal names
// to different checkpoints and schemas. The checkpoints go last, so that a run that was cut off is repeated.
func Discard(ctx context.Context, from, to object.Store, cluster string) error {
	segments := format.Prefix(cluster, format.KindSegment)
	next, stop := iter.Pull2(listing(ctx, from, segments))
	defer stop()

	var original object.Info
	more := true
	inSource := func(key string) (_ bool, err error) {
		for err == nil && more && original.Key < key {
			original, err, more = next()
		}
		return original.Key == key, err
	}

	err := removeBelow(ctx, to, cluster+"/", func(key string) (bool, error) {
		if strings.HasPrefix(key, segments) {
			return inSource(key)
		}
		return strings.HasPrefix(key, format.CutPrefix(cluster)) || strings.HasPrefix(key, HandoversPrefix(cluster)), nil
	})
	if err != nil {
		return err
	}
	return removeBelow(ctx, to, format.CutPrefix(cluster), func(string) (bool, error) { return false, nil })
}

// removeBelow deletes the objects below a prefix in the order of their keys, but for those that stay.
func removeBelow(ctx context.Context, store object.Store, prefix string, stays func(key string) (bool, error)) error {
	var keys []string
	flush := func() error {
		if err := remove(ctx, store, keys); err != nil {
			return fmt.Errorf("the destination %s: %w", store, err)
		}
		keys = keys[:0]
		return nil
	}

	for info, err := range listing(ctx, store, prefix) {
		if err != nil {
			return err
		}

		kept, err := stays(info.Key)
		if err != nil {
			return err
		}
		if !kept {
			keys = append(keys, info.Key)
		}

		if len(keys) == object.BatchKeysMax {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}
