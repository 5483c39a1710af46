package storecopy

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"golang.org/x/sync/errgroup"

	"thermocline/ingest/archive"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/schemalog"
)

// Discard makes the store of a replaced site ready to be a copy of the promoted one's. It keeps the segments
// that both have: their names are never used twice. It also keeps the schema log as far as it is the same.
// All else goes, since the two lives have given equal names to different checkpoints and schemas.
// The checkpoints go last, so that a run that was cut off is repeated.
//
// missing are the sorted keys of objects that the promoted site has lost. They stay, which makes the copy whole.
func Discard(ctx context.Context, from, to object.Store, cluster string, missing []string) error {
	from, to = archive.ConfirmingListings(from), archive.ConfirmingListings(to)

	common, err := commonSchemas(ctx, from, to, cluster)
	if err != nil {
		return err
	}

	inSource, stop := finderOf(ctx, from, format.Prefix(cluster, format.KindSegment))
	defer stop()

	err = removeBelow(ctx, to, cluster+"/", func(key string) (bool, error) {
		if _, needed := slices.BinarySearch(missing, key); needed {
			return true, nil
		}

		// The last of them goes: the copier brings the packs only with a new entry.
		if number := schemalog.EntryNumber(cluster, key); number != 0 {
			return number < common, nil
		}

		folder := format.LayoutOf(key).Folder
		if folder == format.KindSegment.Folder() {
			return inSource(key)
		}
		return folder == format.FolderCheckpoints || folder == format.FolderHandovers, nil
	})
	if err != nil {
		return err
	}
	return removeBelow(ctx, to, format.CutPrefix(cluster), func(string) (bool, error) { return false, nil })
}

// commonSchemas counts the first entries of the schema log that both stores have alike. They can be compared
// side by side, while a copier must write them one after the other.
func commonSchemas(ctx context.Context, from, to object.Store, cluster string) (uint64, error) {
	for common := uint64(0); ; common += DefaultParallel {
		var alike [DefaultParallel]bool
		var g errgroup.Group
		for i := range alike {
			g.Go(func() (err error) {
				alike[i], err = isAlike(ctx, from, to, schemalog.EntryKey(cluster, common+uint64(i)+1))
				return err
			})
		}
		if err := g.Wait(); err != nil {
			return 0, err
		}

		if i := slices.Index(alike[:], false); i >= 0 {
			return common + uint64(i), nil
		}
	}
}

// CheckMayDelete fails if Discard would be refused in a store. It deletes a key that no object ever has.
func CheckMayDelete(ctx context.Context, store object.Store, cluster string) error {
	err := remove(ctx, store, []string{cluster + "/may-delete"})
	if errors.Is(err, object.ErrDenied) {
		return fmt.Errorf("the destination %s needs keys that may delete, as with the policy broker.json. Nothing was changed: %w", store, err)
	}
	if err != nil {
		return fmt.Errorf("the destination %s: %w", store, err)
	}
	return nil
}

// finderOf tells which keys below a prefix a store has, from one listing. They must be asked for in ascending order.
func finderOf(ctx context.Context, store object.Store, prefix string) (has func(key string) (bool, error), stop func()) {
	next, stop := iter.Pull2(listing(ctx, store, prefix))

	var listed object.Info
	more := true
	return func(key string) (_ bool, err error) {
		for err == nil && more && listed.Key < key {
			listed, err, more = next()
		}
		return listed.Key == key, err
	}, stop
}

// CopyObjects copies those of some objects that a store has intact, and returns how many that were.
func CopyObjects(ctx context.Context, from, to object.Store, keys []string) (copied int, _ error) {
	t := newTransfer(Options{From: from, To: to})

	for _, key := range keys {
		it := item{key: key, size: unknownSize}
		if format.LayoutOf(key).Folder == format.KindSegment.Folder() {
			it.check = func(body object.Body, crc uint32) error {
				_, err := checkSegment(key, body, crc)
				return err
			}
		}

		switch err := t.copy(ctx, it); {
		case err == nil:
			copied++
		case !errors.Is(err, ErrLoss):
			return copied, err
		}
	}
	return copied, nil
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
