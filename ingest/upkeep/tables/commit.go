package tables

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/google/uuid"

	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
)

const (
	// snapshotsKept is how long a snapshot stays after the next one, for the queries that have begun with it.
	snapshotsKept = time.Hour
	// manifestFiles is how many files a manifest gets that no append rewrites any more.
	manifestFiles = 100
	// randomLetters keep the names apart that two brokers choose for one version.
	randomLetters = 16
)

// errConflict means that another broker has committed first. The next round goes on from there.
var errConflict = errors.New("another broker has changed the table")

func newTable() *iceberg.Table { return iceberg.NewTable(uuid.NewString()) }

// change is the next version of a table while it is being made. After a failure it must not be used again.
type change struct {
	*writer
	prefix string
	// table has the number of the version to come.
	table   *iceberg.Table
	offsets offsets
	erasure erasure
	list    []iceberg.Manifest
	// known is how many partitions the table has had. The others have lost nothing by beginning late.
	known int
	// typed tells that the topic's records are decoded by their schemas.
	typed bool
}

// begin starts the version after v.
func (w *writer) begin(prefix string, v *Version) *change {
	v.Version++
	v.Location = rootURL(w.Bucket) + "/" + prefix[:len(prefix)-1]
	return &change{writer: w, prefix: prefix, table: v.Table, offsets: v.offsets, erasure: v.erasure}
}

// put stores an object of this version under a name that is never used again.
func (c *change) put(ctx context.Context, folder, suffix string, body object.Body) (iceberg.Object, error) {
	name := fmt.Sprintf("%s/%010d-%s%s", folder, c.table.Version, rand.Text()[:randomLetters], suffix)
	o := iceberg.Object{Name: name, Size: body.Size(), Version: c.table.Version}

	var err error
	if o.CRC32C, err = object.Checksum(body); err != nil {
		return o, err
	}
	return o, c.Store.Put(ctx, c.prefix+o.Name, body, object.PutOptions{CRC32C: o.CRC32C, Pace: c.pace})
}

// setFiles replaces the manifest at a position, which may be the end of the list, by as many as the files need.
// The first also lists the files that this version deletes.
func (c *change) setFiles(ctx context.Context, at int, files, deleted []iceberg.File) error {
	var written []iceberg.Manifest
	for len(files) > 0 || len(deleted) > 0 {
		n := len(files)
		if n >= 2*manifestFiles { // The newest files stay together, since they are merged.
			n = manifestFiles
		}

		data, m, err := c.table.EncodeManifestWithDeleted(files[:n], deleted)
		if err == nil {
			m.Object, err = c.put(ctx, "metadata", ".avro", bytes.NewReader(data))
		}
		if err != nil {
			return err
		}
		written = append(written, m)
		files, deleted = files[n:], nil
	}

	c.list = slices.Replace(c.list, at, min(at+1, len(c.list)), written...)
	return nil
}

// newestFiles returns the files of the last manifest, and its position.
func (c *change) newestFiles(ctx context.Context) (at int, files []iceberg.File, err error) {
	if at = len(c.list) - 1; at < 0 {
		return 0, nil, nil
	}
	files, err = c.files(ctx, c.prefix, c.list[at])
	return at, files, err
}

// commit adds a snapshot of the list, unless op is empty, and creates the version. Then c is the one after it.
func (c *change) commit(ctx context.Context, op iceberg.Operation) error {
	t, now := c.table, c.now()
	t.UpdatedMilli = max(now.UnixMilli(), t.UpdatedMilli+1) // Readers refuse a history that goes back.

	if op != "" {
		// A manifest with nothing but deleted files matters only to its own snapshot.
		c.list = slices.DeleteFunc(c.list, func(m iceberg.Manifest) bool { return m.Files == 0 && m.Version < t.Version })

		data, err := t.EncodeList(c.list)
		if err != nil {
			return err
		}
		list, err := c.put(ctx, "metadata", "-list.avro", bytes.NewReader(data))
		if err != nil {
			return err
		}
		t.AddSnapshot(op, list.Name, c.list)
	}
	t.Expire(now.Add(-snapshotsKept))

	for name, value := range map[string]any{offsetsProperty: c.offsets, erasureProperty: c.erasure} {
		text, err := json.Marshal(value)
		if err != nil {
			return err
		}
		t.Properties[name] = string(text)
	}

	data, err := t.Encode()
	if err != nil {
		return err
	}

	// This is the commit: the store refuses a version that exists.
	err = c.Store.Put(ctx, c.prefix+metadataName(t.Version), bytes.NewReader(data), object.PutOptions{IfAbsent: true, CRC32C: object.CRC32C(data)})
	if errors.Is(err, object.ErrExists) {
		return errConflict
	} else if err != nil {
		return err
	}

	t.Version++
	return c.hint(ctx, t, t.Version-1)
}

// hint names a version to those who read the table by its path.
func (c *change) hint(ctx context.Context, t *iceberg.Table, version int64) error {
	if t.Current() == nil {
		return nil
	}
	text := fmt.Append(nil, version)
	return c.Store.Put(ctx, c.prefix+hintName, bytes.NewReader(text), object.PutOptions{CRC32C: object.CRC32C(text)})
}

// tempFile returns a file without a name, so that no crash leaves it behind.
func (w *writer) tempFile() (*os.File, error) {
	f, err := os.CreateTemp(w.tempDir, "table-*.tmp")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
