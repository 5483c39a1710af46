package tables

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"thermocline/ingest/archive"
	"thermocline/ingest/upkeep/tables/internal/debezium"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
)

// Setting is the topic setting, and these are its values.
const (
	Setting = "thermocline.table"

	modeText   = "text"
	modeSchema = "schema"
)

// Enabled tells whether a topic has a table.
func Enabled(t *metadata.Topic) bool { return t != nil && t.Config[Setting] != "" && mode(t) != "off" }

func mode(t *metadata.Topic) string { return strings.ToLower(strings.TrimSpace(t.Config[Setting])) }

const (
	hintName        = format.TableHint
	offsetsProperty = "thermocline.offsets"
	// outlivingProperty takes its place in a table that outlives its topic. Version 0.2.0 would trim
	// such a table to the log starts, and leaves one alone that lacks the other property.
	outlivingProperty = "thermocline.outliving"
	// maxMetadataBytes bounds the objects that are read whole.
	maxMetadataBytes = 256 << 20
)

// ErrNoTable means that a topic's table has not been written yet, or has been removed.
var ErrNoTable = errors.New("the table has no snapshot")

// Bucket is where a cluster's tables are.
type Bucket struct {
	Store   object.Store
	Cluster string
	// URL is how query engines call the store's root, as in s3://bucket/prefix. If it is empty, the
	// store's name tells, which changes when the cluster moves to another store.
	URL string
}

func (b Bucket) root() string { return format.FolderTables.In(b.Cluster) }

// Prefix begins the keys of a topic's table.
func (b Bucket) Prefix(t *metadata.Topic) string {
	return b.root() + t.Name + "/" + hex.EncodeToString(t.ID[:]) + "/"
}

// offsets is a table's property that says what it has of the topic.
type offsets struct {
	// Restore is the checkpoint that the cluster was restored from, or 0.
	Restore uint64 `json:"restore"`
	// For each partition the rows are the committed records from Start up to Next.
	Start []int64 `json:"start"`
	Next  []int64 `json:"next"`
	// Missed has, for a table that outlives its topic, how far retention or compaction had come before it. It lacks rows below that.
	Missed []int64 `json:"missed,omitempty"`
	// History has the ends that the partitions had when the table began, until it has reached them.
	History []int64 `json:"history,omitempty"`
	kind
	// RowKeys tells that a table in the mode debezium knows its rows by the values of their keys. Version 0.3.0 goes by their bytes.
	RowKeys bool `json:"row_keys,omitempty"`
	// Deleted are the deletions that such a table still remembers.
	Deleted deletedKeys `json:"deleted_keys,omitzero"`
	// RetentionMs is the table's own, and TopicRevision that of the topic when the table got that and its kind.
	RetentionMs   int64 `json:"retention_ms,omitempty"`
	TopicRevision int64 `json:"revision,omitempty"`
	// Since is when it began to outlive its topic, or followed the last restore, in Unix milliseconds.
	Since int64 `json:"since,omitempty"`
	// Followed is when it last stopped outliving its topic, in Unix milliseconds, or 0. A copy may have no version from that time.
	Followed int64 `json:"followed,omitempty"`
	// Orphaned is when its topic was first seen to be deleted, in Unix milliseconds, or 0.
	Orphaned int64 `json:"orphaned,omitempty"`
}

// kind is the part of a table's settings that says what its rows mean.
type kind struct {
	// Mode is empty for append.
	Mode string `json:"mode,omitempty"`
	// Outlives tells that it keeps rows below the log starts.
	Outlives bool `json:"outlives,omitempty"`
}

func kindOf(config settings.TopicTable) kind {
	if config.Upserts() {
		return kind{Mode: config.Mode, Outlives: true}
	}
	return kind{Outlives: config.Outlives()}
}

func (o *offsets) next(partition int) int64 {
	if partition >= len(o.Next) {
		return 0
	}
	return o.Next[partition]
}

// hasReached tells whether the table has all records before some ends.
func (o *offsets) hasReached(ends []int64) bool {
	for p, end := range ends {
		if o.next(p) < end {
			return false
		}
	}
	return true
}

func (o *offsets) noteMissed(partition int, below int64) {
	if o.Outlives && below > 0 {
		o.Missed = padded(o.Missed, partition+1)
		o.Missed[partition] = max(o.Missed[partition], below)
	}
}

// Version is a table as one commit has left it.
type Version struct {
	*iceberg.Table
	// File is the metadata file, and URL where query engines find it.
	File []byte
	URL  string
	offsets
	erasure erasure
	// source is nil unless the table has row keys.
	source *debezium.Source
	// committed is for a Backup, which keeps only the current snapshot: the time of each, by its id.
	committed map[int64]int64
}

func (v *Version) property(name string) (text string, has bool) {
	if v.Table != nil {
		text, has = v.Properties[name]
	}
	return text, has
}

// NextOffset is the first offset of a partition that the table has not reached.
func (v *Version) NextOffset(partition int32) int64 { return v.next(int(partition)) }

// StartOffset is the first offset of a partition whose row the table may have.
func (v *Version) StartOffset(partition int32) int64 {
	if int(partition) >= len(v.Start) {
		return 0
	}
	return v.Start[partition]
}

// MissedBelow is the offset of a partition below which the table may lack rows that nobody has deleted from it.
func (v *Version) MissedBelow(partition int32) int64 {
	if int(partition) >= len(v.Missed) {
		return 0
	}
	return v.Missed[partition]
}

// Errors counts the undecoded rows of a topic's table by their most common reasons.
func (b Bucket) Errors(ctx context.Context, t *metadata.Topic, v *Version) (all iceberg.Errors, err error) {
	list, err := b.manifests(ctx, b.Prefix(t), v.Current())
	for _, m := range slices.Backward(list) {
		if m.Errors != nil {
			all = all.With(*m.Errors)
		}
	}
	return all, err
}

func metadataName(version int64) string { return fmt.Sprintf("metadata/v%d.metadata.json", version) }

// metadataVersion is the reverse of metadataName, or 0 for another name.
func metadataVersion(name string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSuffix(strings.TrimPrefix(name, "metadata/v"), ".metadata.json"), 10, 64)
	if n <= 0 || name != metadataName(n) {
		return 0
	}
	return n
}

// newest finds the highest version, which is 0 if there is none.
func (b Bucket) newest(ctx context.Context, prefix string) (version int64, file object.Info, err error) {
	err = b.Store.List(ctx, prefix+"metadata/v", "", func(i object.Info) bool {
		if n := metadataVersion(strings.TrimPrefix(i.Key, prefix)); n > version {
			version, file = n, i
		}
		return true
	})
	return version, file, err
}

// Load returns a topic's table as it is now, or ErrNoTable.
func (b Bucket) Load(ctx context.Context, t *metadata.Topic) (*Version, error) {
	v, err := loadExpected(ctx, b, t)
	if err == nil && v.Current() == nil {
		return nil, ErrNoTable
	}
	return v, err
}

// load returns an empty table of version 0 if there is none.
func (b Bucket) load(ctx context.Context, prefix string) (*Version, error) {
	version, file, err := b.newest(ctx, prefix)
	if err != nil {
		return nil, err
	}
	if version == 0 {
		return &Version{Table: newTable()}, nil
	}
	return loadNewest(ctx, b, prefix, version, file.Size)
}

func (b Bucket) loadVersion(ctx context.Context, prefix string, version, size int64) (_ *Version, err error) {
	key := prefix + metadataName(version)
	v := &Version{URL: rootURL(b) + "/" + key}
	if v.File, err = b.get(ctx, key, size); err != nil {
		return nil, err
	}

	if v.Table, err = iceberg.ParseTable(v.File); err == nil {
		text := cmp.Or(v.Properties[outlivingProperty], v.Properties[offsetsProperty])
		err = json.Unmarshal([]byte(text), &v.offsets)
	}
	if text, has := v.property(erasureProperty); err == nil && has {
		err = json.Unmarshal([]byte(text), &v.erasure)
	}
	if text, has := v.property(sourceProperty); err == nil && has && v.RowKeys {
		err = json.Unmarshal([]byte(text), &v.source)
	}
	if err == nil && (v.Version != version || len(v.Start) != len(v.Next)) {
		err = fmt.Errorf("expected version %d and as many start offsets as next ones, found version %d with %d and %d", version, v.Version, len(v.Start), len(v.Next))
	}

	if err != nil {
		return nil, damaged(key, err)
	}
	if err := checkSum(ctx, b, key, v); err != nil {
		return nil, err
	}
	return v, nil
}

// damage is an object of a table that is missing, or is not what was written.
type damage struct {
	key string
	err error
}

func damaged(key string, err error) error { return &damage{key: key, err: err} }

const rebuildAdvice = "put it back from a copy of the bucket. Or, to write the table again from the topic, set " + Setting +
	" to off for a minute: that loses the rows which the topic no longer has"

func (d *damage) Error() string {
	return fmt.Sprintf("%s is damaged or missing (%v); %s", d.key, d.err, rebuildAdvice)
}

func (b Bucket) get(ctx context.Context, key string, size int64) ([]byte, error) {
	if size <= 0 || size > maxMetadataBytes {
		return nil, damaged(key, fmt.Errorf("expected 1 to %d bytes, found %d", maxMetadataBytes, size))
	}

	data := make([]byte, size)
	n, err := b.Store.GetRange(ctx, key, 0, data)
	if isTorn(err) {
		return nil, damaged(key, err)
	}
	return data[:n], err
}

// isTorn tells the store's errors for an object that it has, but not as it was written. A directory checks that itself.
func isTorn(err error) bool {
	return errors.Is(err, object.ErrRange) || errors.Is(err, object.ErrCorrupt)
}

// read passes an object on in pieces, and then checks its checksum.
func (b Bucket) read(ctx context.Context, prefix string, o iceberg.Object, take func([]byte) error) error {
	const pieceBytes = 4 << 20
	buf := make([]byte, min(o.Size, pieceBytes))

	var crc uint32
	for at := int64(0); at < o.Size; at += int64(len(buf)) {
		piece := buf[:min(int64(len(buf)), o.Size-at)]
		n, err := b.Store.GetRange(ctx, prefix+o.Name, at, piece)
		if errors.Is(err, object.ErrNotFound) || isTorn(err) {
			return damaged(prefix+o.Name, err)
		}
		if err == nil {
			crc = object.UpdateCRC32C(crc, piece[:n])
			err = take(piece[:n])
		}
		if err != nil {
			return err
		}
	}

	if crc != o.CRC32C {
		return damaged(prefix+o.Name, fmt.Errorf("expected the checksum %08x, found %08x", o.CRC32C, crc))
	}
	return nil
}

// sizes lists the objects of a table that has some, by name. Whatever it leaves out counts as lost.
func (b Bucket) sizes(ctx context.Context, prefix string) (map[string]int64, error) {
	sizes := map[string]int64{}
	err := archive.ConfirmingListings(b.Store).List(ctx, prefix, "", func(i object.Info) bool {
		sizes[strings.TrimPrefix(i.Key, prefix)] = i.Size
		return true
	})

	if err == nil && len(sizes) == 0 {
		err = object.NewError("list", prefix, object.ErrUnavailable, errors.New("the listing has left out all objects of the table"))
	}
	return sizes, err
}

// manifests reads a snapshot's manifest list.
func (b Bucket) manifests(ctx context.Context, prefix string, s *iceberg.Snapshot) ([]iceberg.Manifest, error) {
	if s == nil {
		return nil, nil
	}

	list, _, err := b.readList(ctx, prefix+s.List())
	return list, err
}

func (b Bucket) readList(ctx context.Context, key string) (_ []iceberg.Manifest, note []byte, _ error) {
	info, err := b.Store.Head(ctx, key)
	if errors.Is(err, object.ErrNotFound) || isTorn(err) {
		return nil, nil, damaged(key, err)
	} else if err != nil {
		return nil, nil, err
	}

	data, err := b.get(ctx, key, info.Size)
	if err != nil {
		return nil, nil, err
	}
	list, err := iceberg.Decode[iceberg.Manifest](data)
	if err = cmp.Or(err, checkListName(key, data)); err != nil {
		return nil, nil, damaged(key, err)
	}
	return list, iceberg.Note(data), nil
}

// files reads a manifest.
func (b Bucket) files(ctx context.Context, prefix string, m iceberg.Manifest) ([]iceberg.File, error) {
	data, err := b.readAll(ctx, prefix, m.Object)
	if err != nil {
		return nil, err
	}
	return iceberg.Decode[iceberg.File](data)
}

// readAll reads a small object.
func (b Bucket) readAll(ctx context.Context, prefix string, o iceberg.Object) (data []byte, err error) {
	err = b.read(ctx, prefix, o, func(piece []byte) error {
		data = append(data, piece...)
		return nil
	})
	return data, err
}
