package iceberg

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// Object is a file of a table.
type Object struct {
	// Name is relative to the table's location.
	Name   string `json:"name"`
	Size   int64  `json:"size"`
	CRC32C uint32 `json:"crc32c"`
	// Version is that of the commit which added it.
	Version int64 `json:"version"`
}

// File is a data file.
type File struct {
	Object
	SchemaID int   `json:"schema"`
	Rows     int64 `json:"rows"`
	// Offsets has for each partition the range of its rows. It lacks those that have none.
	Offsets map[int32]Range `json:"offsets"`
	// Times is the range of the timestamps, and Untimed how many rows have none.
	Times   Range `json:"times"`
	Untimed int64 `json:"untimed,omitempty"`
	// Format is 0 for a file that version 0.2.0 wrote or listed. The counts below are unknown then.
	Format int `json:"format,omitempty"`
	// Tombstones counts the rows that are or may be one, and Undecoded those with a kafka_error.
	Tombstones int64 `json:"tombstones,omitempty"`
	Undecoded  int64 `json:"undecoded,omitempty"`
}

// fileFormat is that of the files that are written now.
const fileFormat = 1

// Outdated tells whether the file may have a false page index, and lack the record columns.
func (f *File) Outdated() bool { return f.Format < fileFormat }

// Range is the least and the greatest of some numbers.
type Range [2]int64

var emptyRange = Range{math.MaxInt64, math.MinInt64}

func (r Range) with(v int64) Range { return Range{min(r[0], v), max(r[1], v)} }

// Manifest is a list of data files.
type Manifest struct {
	Object
	Files     int64 `json:"files"`
	Rows      int64 `json:"rows"`
	DataBytes int64 `json:"data_bytes"`
	// AddedFiles and AddedRows are those of the manifest's own version. OldestVersion is that of its oldest file.
	AddedFiles    int64 `json:"added_files"`
	AddedRows     int64 `json:"added_rows"`
	OldestVersion int64 `json:"oldest_version"`
	AddedBytes    int64 `json:"added_bytes,omitempty"`
	// DeletedFiles are those that its version has removed from the table. Files and Rows do not count them.
	DeletedFiles int64 `json:"deleted_files,omitempty"`
	DeletedRows  int64 `json:"deleted_rows,omitempty"`
	DeletedBytes int64 `json:"deleted_bytes,omitempty"`
	// CurrentBytes are those of DataBytes that are not in outdated files.
	CurrentBytes int64 `json:"current_bytes,omitempty"`
	Undecoded    int64 `json:"undecoded,omitempty"`
}

const manifestSchema = `{"type":"record","name":"manifest_entry","fields":[
{"name":"status","type":"int","field-id":0},
{"name":"snapshot_id","type":["null","long"],"default":null,"field-id":1},
{"name":"sequence_number","type":["null","long"],"default":null,"field-id":3},
{"name":"file_sequence_number","type":["null","long"],"default":null,"field-id":4},
{"name":"data_file","field-id":2,"type":{"type":"record","name":"r2","fields":[
{"name":"content","type":"int","field-id":134},
{"name":"file_path","type":"string","field-id":100},
{"name":"file_format","type":"string","field-id":101},
{"name":"partition","type":{"type":"record","name":"r102","fields":[]},"field-id":102},
{"name":"record_count","type":"long","field-id":103},
{"name":"file_size_in_bytes","type":"long","field-id":104},
{"name":"column_sizes","default":null,"field-id":108,"type":["null",{"type":"array","logicalType":"map","items":{"type":"record","name":"k117_v118","fields":[{"name":"key","type":"int","field-id":117},{"name":"value","type":"long","field-id":118}]}}]},
{"name":"value_counts","default":null,"field-id":109,"type":["null",{"type":"array","logicalType":"map","items":{"type":"record","name":"k119_v120","fields":[{"name":"key","type":"int","field-id":119},{"name":"value","type":"long","field-id":120}]}}]},
{"name":"null_value_counts","default":null,"field-id":110,"type":["null",{"type":"array","logicalType":"map","items":{"type":"record","name":"k121_v122","fields":[{"name":"key","type":"int","field-id":121},{"name":"value","type":"long","field-id":122}]}}]},
{"name":"lower_bounds","default":null,"field-id":125,"type":["null",{"type":"array","logicalType":"map","items":{"type":"record","name":"k126_v127","fields":[{"name":"key","type":"int","field-id":126},{"name":"value","type":"bytes","field-id":127}]}}]},
{"name":"upper_bounds","default":null,"field-id":128,"type":["null",{"type":"array","logicalType":"map","items":{"type":"record","name":"k129_v130","fields":[{"name":"key","type":"int","field-id":129},{"name":"value","type":"bytes","field-id":130}]}}]}]}}]}`

const listSchema = `{"type":"record","name":"manifest_file","fields":[
{"name":"manifest_path","type":"string","field-id":500},
{"name":"manifest_length","type":"long","field-id":501},
{"name":"partition_spec_id","type":"int","field-id":502},
{"name":"content","type":"int","field-id":517},
{"name":"sequence_number","type":"long","field-id":515},
{"name":"min_sequence_number","type":"long","field-id":516},
{"name":"added_snapshot_id","type":"long","field-id":503},
{"name":"added_files_count","type":"int","field-id":504},
{"name":"existing_files_count","type":"int","field-id":505},
{"name":"deleted_files_count","type":"int","field-id":506},
{"name":"added_rows_count","type":"long","field-id":512},
{"name":"existing_rows_count","type":"long","field-id":513},
{"name":"deleted_rows_count","type":"long","field-id":514},
{"name":"partitions","default":null,"field-id":507,"type":["null",{"type":"array","element-id":508,"items":{"type":"record","name":"r508","fields":[
{"name":"contains_null","type":"boolean","field-id":509},
{"name":"contains_nan","type":["null","boolean"],"default":null,"field-id":518},
{"name":"lower_bound","type":["null","bytes"],"default":null,"field-id":510},
{"name":"upper_bound","type":["null","bytes"],"default":null,"field-id":511}]}}]}]}`

// The status of a manifest's entry.
const (
	statusExisting = 0
	statusAdded    = 1
	statusDeleted  = 2
)

// EncodeManifest returns a manifest of the table's Version, and all of its description but the Object.
func (t *Table) EncodeManifest(files []File) (data []byte, m Manifest, err error) {
	return t.EncodeManifestWithDeleted(files, nil)
}

// EncodeManifestWithDeleted is EncodeManifest for a version that removes files. Readers of changes need their entries.
func (t *Table) EncodeManifestWithDeleted(files, deleted []File) (data []byte, m Manifest, err error) {
	var entries avro
	m.OldestVersion = t.Version

	for _, f := range files {
		m.count(&f)
		if f.Version == t.Version {
			m.AddedFiles++
			m.AddedRows += f.Rows
			m.AddedBytes += f.Size
			entries = t.appendEntry(entries, statusAdded, f.Version, &f)
		} else {
			entries = t.appendEntry(entries, statusExisting, f.Version, &f)
		}
	}

	for _, f := range deleted {
		m.DeletedFiles++
		m.DeletedRows += f.Rows
		m.DeletedBytes += f.Size
		entries = t.appendEntry(entries, statusDeleted, t.Version, &f)
	}

	schema, err := json.Marshal(t.Schema())
	if err != nil {
		return nil, m, err
	}
	data, err = container(entries, len(files)+len(deleted), files, map[string]string{
		"avro.schema":       manifestSchema,
		"schema":            string(schema),
		"schema-id":         fmt.Sprint(t.Schema().ID),
		"partition-spec":    "[]",
		"partition-spec-id": "0",
		"content":           "data",
	})
	return data, m, err
}

func (m *Manifest) count(f *File) {
	m.Files++
	m.Rows += f.Rows
	m.DataBytes += f.Size
	m.Undecoded += f.Undecoded
	m.OldestVersion = min(m.OldestVersion, f.Version)
	if !f.Outdated() {
		m.CurrentBytes += f.Size
	}
}

// The parts of Avro's encoding that are written as numbers.
const (
	present  = 1 // the branch of a union that is not null
	endOfMap = 0 // and of an array
)

// dataContent marks a file or a manifest that has rows, and no deletes.
const dataContent = 0

// The two ends of a Range.
const lower, upper = 0, 1

// appendEntry writes the fields of manifestSchema in their order.
func (t *Table) appendEntry(entry avro, status, snapshot int64, f *File) avro {
	// countsOf writes a map from the field ids of partition, offset and timestamp.
	countsOf := func(counts ...int64) {
		entry = entry.longs(present, int64(len(counts)))
		for column, n := range counts {
			entry = entry.longs(int64(column)+1, n)
		}
		entry = entry.longs(endOfMap)
	}

	entry = entry.longs(status)
	entry = entry.longs(present, snapshot)
	entry = entry.longs(present, f.Version) // sequence_number
	entry = entry.longs(present, f.Version) // file_sequence_number

	entry = entry.longs(dataContent)
	entry = entry.text(t.Location + "/" + f.Name)
	entry = entry.text("PARQUET")
	entry = entry.longs(f.Rows, f.Size)

	entry = entry.longs(present, endOfMap) // The column sizes are optional, but pyiceberg lists no entries without the map.
	countsOf(f.Rows, f.Rows, f.Rows)       // value_counts
	countsOf(0, 0, f.Untimed)              // null_value_counts

	entry = f.bounds(entry.longs(present), lower)
	return f.bounds(entry.longs(present), upper)
}

// bounds appends the lower or the upper bounds of partition, offset and timestamp.
func (f *File) bounds(block avro, side int) avro {
	partitions, offsets := emptyRange, emptyRange
	for p, r := range f.Offsets {
		partitions = partitions.with(int64(p))
		offsets = offsets.with(r[0]).with(r[1])
	}

	bounds := [][]byte{
		partitionColumn: binary.LittleEndian.AppendUint32(nil, uint32(partitions[side])),
		offsetColumn:    binary.LittleEndian.AppendUint64(nil, uint64(offsets[side])),
	}
	if f.Untimed < f.Rows {
		bounds = append(bounds, binary.LittleEndian.AppendUint64(nil, uint64(f.Times[side])))
	}

	block = block.longs(int64(len(bounds)))
	for column, bound := range bounds {
		block = block.longs(int64(column) + 1).text(string(bound))
	}
	return block.longs(endOfMap)
}

// EncodeList returns the manifest list of a snapshot of the table's Version.
func (t *Table) EncodeList(manifests []Manifest) ([]byte, error) {
	const partitionSpec = 0

	var block avro
	for _, m := range manifests {
		block = block.text(t.Location + "/" + m.Name)
		block = block.longs(m.Size, partitionSpec, dataContent)
		block = block.longs(m.Version, m.OldestVersion) // sequence_number, min_sequence_number
		block = block.longs(m.Version)                  // added_snapshot_id

		// Files and rows are each counted as added, existing and deleted.
		block = block.longs(m.AddedFiles, m.Files-m.AddedFiles, m.DeletedFiles)
		block = block.longs(m.AddedRows, m.Rows-m.AddedRows, m.DeletedRows)

		// The partitions are an empty list. They are optional, but Spark's table of manifests fails on null.
		block = block.longs(present, endOfMap)
	}

	return container(block, len(manifests), manifests, map[string]string{
		"avro.schema":     listSchema,
		"snapshot-id":     fmt.Sprint(t.Version),
		"sequence-number": fmt.Sprint(t.Version),
	})
}

// avro is data in Avro's binary encoding, in which ints and longs are alike, and so are strings and bytes.
type avro []byte

func (a avro) longs(values ...int64) avro {
	for _, v := range values {
		a = binary.AppendVarint(a, v)
	}
	return a
}

func (a avro) text(s string) avro { return append(a.longs(int64(len(s))), s...) }

const (
	avroMagic  = "Obj\x01"
	syncMarker = "thermocline-sync"
	ownKey     = "thermocline"
	// maxOwnBytes bounds our own records after decompression.
	maxOwnBytes = 1 << 30
)

// compressors take a megabyte each.
var compressors = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

// container returns an Avro container file whose one block has so many entries, and whose header has own.
func container[T File | Manifest](block avro, entries int, own []T, header map[string]string) ([]byte, error) {
	var packed bytes.Buffer
	z := compressors.Get().(*gzip.Writer)
	defer compressors.Put(z)
	z.Reset(&packed)
	if err := errors.Join(json.NewEncoder(z).Encode(own), z.Close()); err != nil {
		return nil, err
	}

	header["avro.codec"] = "null"
	header["format-version"] = "2"
	header[ownKey] = base64.StdEncoding.EncodeToString(packed.Bytes())

	out := avro(avroMagic).longs(int64(len(header)))
	for _, key := range slices.Sorted(maps.Keys(header)) {
		out = out.text(key).text(header[key])
	}
	out = append(out.longs(endOfMap), syncMarker...)

	if entries > 0 {
		out = append(out.longs(int64(entries)).text(string(block)), syncMarker...)
	}
	return out, nil
}

// Decode reads the files of a manifest, or the manifests of a manifest list.
func Decode[T File | Manifest](data []byte) (own []T, err error) {
	rest, ok := bytes.CutPrefix(data, []byte(avroMagic))
	// text takes the next string of the header, or clears ok.
	text := func() []byte {
		size, n := binary.Varint(rest)
		ok = ok && n > 0 && size >= 0 && size <= int64(len(rest)-n)
		if !ok {
			return nil
		}
		b := rest[n:][:size]
		rest = rest[n+len(b):]
		return b
	}

	count, n := binary.Varint(rest)
	rest = rest[max(n, 0):]
	for ; ok && count > 0; count-- {
		key := text()
		value := text()
		if string(key) == ownKey {
			z, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, bytes.NewReader(value)))
			if err != nil {
				return nil, err
			}

			plain, err := io.ReadAll(io.LimitReader(z, maxOwnBytes))
			if err != nil {
				return nil, err
			}
			err = json.Unmarshal(plain, &own)
			return own, err
		}
	}
	return nil, fmt.Errorf("expected an Avro file with the key %q in its header", ownKey)
}
