package tables

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"

	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// A table whose folder was deleted looks like a new one. It would begin again with the topic's last week, and
// nobody would miss the years before. So an object outside that folder records that the table exists, and its
// version: a folder that is being put back must not pass for whole.

func existenceKey(b Bucket, prefix string) string {
	return format.FolderOutliving.In(b.Cluster) + path.Base(prefix)
}

// recordExistence writes that object for a committed table that outlives its topic.
func recordExistence(ctx context.Context, c *change, p *progress) error {
	committed := c.table.Version - 1
	if !c.offsets.Outlives || c.table.Current() == nil || p.recordedVersion == committed {
		return nil
	}

	text := fmt.Append(nil, committed)
	err := c.w.Store.Put(ctx, existenceKey(c.w.Bucket, c.prefix), bytes.NewReader(text), object.PutOptions{CRC32C: object.CRC32C(text)})
	if err == nil {
		p.recordedVersion = committed
	}
	return err
}

// forgetExistence comes before a table is removed on purpose.
func forgetExistence(ctx context.Context, b Bucket, prefix string) error {
	key := existenceKey(b, prefix)
	failed, err := b.Store.Delete(ctx, []string{key})
	return errors.Join(err, failed[key])
}

// checkIsNew fails for a table without a metadata file, if it has had one.
func checkIsNew(ctx context.Context, b Bucket, prefix string) error {
	key := existenceKey(b, prefix)
	if _, err := b.Store.Head(ctx, key); errors.Is(err, object.ErrNotFound) {
		return nil
	} else if err != nil && !isTorn(err) {
		return err
	}

	// The first version may have been committed since the caller's listing.
	if version, _, err := b.newest(ctx, prefix); err != nil || version > 0 {
		return err
	}

	recorded, err := versionIn(ctx, b, key)
	if err == nil {
		err = checkListing(ctx, b, prefix, recorded)
	}
	if err != nil {
		return err
	}
	return damaged(prefix+"metadata/", fmt.Errorf("it has no metadata file, and %s says that the table exists", key))
}

// checkHasNoVersion is checkIsNew for a store that may be a copy, where only the hint tells of a table.
func checkHasNoVersion(ctx context.Context, b Bucket, prefix string) error {
	hinted, err := versionIn(ctx, b, prefix+hintName)
	if err != nil {
		return err
	}
	if hinted == 0 {
		return checkIsNew(ctx, b, prefix)
	}

	// The first version may have been committed since the caller's listing.
	if version, _, err := b.newest(ctx, prefix); err != nil || version > 0 {
		return err
	}
	return cmp.Or(checkListing(ctx, b, prefix, hinted), checkIsNew(ctx, b, prefix))
}

// checkListing asks for a version that a listing lacks. The advice for a damaged table gives up rows, so that needs proof.
func checkListing(ctx context.Context, b Bucket, prefix string, version int64) error {
	key := prefix + metadataName(version)

	_, err := b.Store.Head(ctx, key)
	switch {
	case errors.Is(err, object.ErrNotFound), isTorn(err):
		return nil
	case err != nil:
		return err
	}
	return object.NewError("list", prefix, object.ErrUnavailable, fmt.Errorf("the listing has left out %s", key))
}

// loadExpected is load for a topic that has a table. It fails if that outlives the topic, and is gone.
func loadExpected(ctx context.Context, b Bucket, t *metadata.Topic) (*Version, error) {
	v, err := b.load(ctx, b.Prefix(t))
	if err == nil && v.Version == 0 && settings.TableOf(t.Config).Outlives() {
		err = checkIsNew(ctx, b, b.Prefix(t))
	}

	if err != nil {
		return nil, err
	}
	return v, nil
}
