package tables

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
)

// No other object names a metadata file with its checksum. This file checks those of tables that outlive
// their topics, whose rows cannot be written again. The same holds for manifest lists.

// hintBytes is more than the digits of any version.
const hintBytes = 32

// checkSum holds a metadata file against the checksum that the store has of it, if any.
func checkSum(ctx context.Context, b Bucket, key string, v *Version) error {
	if !v.Outlives {
		return nil
	}

	info, err := b.Store.Head(ctx, key)
	if isTorn(err) {
		return damaged(key, err)
	}

	if found := object.CRC32C(v.File); err == nil && info.HasCRC && found != info.CRC32C {
		return damaged(key, fmt.Errorf("expected the checksum %08x, found %08x", info.CRC32C, found))
	}
	return err
}

// checkListSum is checkSum for a snapshot's manifest list. A table's writer does without it: that reads
// only a part which has a checksum of its own, and its next commit makes the table whole again.
func checkListSum(ctx context.Context, b Bucket, prefix string, s *iceberg.Snapshot) error {
	if s == nil {
		return nil
	}

	key := prefix + s.List()
	info, err := b.Store.Head(ctx, key)
	if errors.Is(err, object.ErrNotFound) || isTorn(err) {
		return damaged(key, err)
	}
	if err != nil {
		return err
	}

	list, err := b.get(ctx, key, info.Size)
	if errors.Is(err, object.ErrNotFound) {
		return damaged(key, err)
	}
	if err != nil {
		return err
	}

	if found := object.CRC32C(list); info.HasCRC && found != info.CRC32C {
		return damaged(key, fmt.Errorf("expected the checksum %08x, found %08x", info.CRC32C, found))
	}

	// A list that was stored without its end has no checksum, or one that matches.
	if err := cmp.Or(iceberg.CheckList(list), checkListName(key, list)); err != nil {
		return damaged(key, err)
	}
	return nil
}

// checkListName fails for a file that may be intact, but is not the manifest list that its key names.
func checkListName(key string, list []byte) error {
	if expected, found := writtenFor(key), iceberg.SnapshotOf(list); found != expected {
		return fmt.Errorf("expected the manifest list of snapshot %d, found the snapshot id %d", expected, found)
	}
	return nil
}

// loadNewest is loadVersion for the last one that the store lists. It fails if a later one was committed, and is lost.
func loadNewest(ctx context.Context, b Bucket, prefix string, version, size int64) (*Version, error) {
	v, err := b.loadVersion(ctx, prefix, version, size)
	if err != nil || !v.Outlives {
		return v, err
	}

	// A copy, and a table of 0.3.0, have only the hint.
	hinted, err := versionIn(ctx, b, prefix+hintName)
	if err == nil && hinted <= version {
		hinted, err = versionIn(ctx, b, existenceKey(b, prefix))
	}
	if err != nil || hinted <= version {
		return v, err
	}

	// It may have been committed since the listing.
	key := prefix + metadataName(hinted)
	if _, err = b.Store.Head(ctx, key); errors.Is(err, object.ErrNotFound) {
		return nil, damaged(key, fmt.Errorf("%s or %s names it; without these two objects the table goes on from version %d, and may lack rows",
			hintName, existenceKey(b, prefix), version))
	}
	return v, err
}

// versionIn returns the version that a hint or the like names, or 0.
func versionIn(ctx context.Context, b Bucket, key string) (int64, error) {
	text := make([]byte, hintBytes)
	n, err := b.Store.GetRange(ctx, key, 0, text)
	if errors.Is(err, object.ErrNotFound) || isTorn(err) {
		return 0, nil
	}

	version, _ := strconv.ParseInt(string(text[:n]), 10, 64) // A damaged hint says nothing, and the next commit replaces it.
	return version, err
}
