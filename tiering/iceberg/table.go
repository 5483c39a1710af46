package iceberg

import (
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strconv"
	"time"

	"thermocline/metadata/schema/columns"
)

// Table is a table's metadata file.
type Table struct {
	UUID     string `json:"table-uuid"`
	Location string `json:"location"`
	// Version is the number in the file's name.
	Version      int64             `json:"last-sequence-number"`
	UpdatedMilli int64             `json:"last-updated-ms"`
	LastColumnID int               `json:"last-column-id"`
	Schemas      []Schema          `json:"schemas"`
	Properties   map[string]string `json:"properties"`
	// Snapshots are in the order of their commits. The last is the current one.
	Snapshots []Snapshot `json:"snapshots"`
}

// Snapshot is the table's files after one commit.
type Snapshot struct {
	ID           int64             `json:"snapshot-id"`
	ParentID     int64             `json:"parent-snapshot-id,omitempty"`
	Sequence     int64             `json:"sequence-number"`
	AtMilli      int64             `json:"timestamp-ms"`
	ManifestList string            `json:"manifest-list"`
	SchemaID     int               `json:"schema-id"`
	Summary      map[string]string `json:"summary"`
}

// List is the name of the snapshot's manifest list within the table.
func (s *Snapshot) List() string { return "metadata/" + path.Base(s.ManifestList) }

// Operation is what a snapshot did to the rows.
type Operation string

// The operations, by the specification's names.
const (
	Append    Operation = "append"
	Replace   Operation = "replace"
	Overwrite Operation = "overwrite"
)

// NewTable returns a table without a snapshot.
func NewTable(uuid string) *Table {
	schema, lastID := firstSchema()
	schema.mapping = &mapping{Revision: columns.ConnectTypes, RecordColumns: lastID + 1}
	for _, f := range recordFields {
		lastID++
		f.ID = lastID
		schema.Fields = append(schema.Fields, f)
	}

	return &Table{UUID: uuid, LastColumnID: lastID, Schemas: []Schema{schema}, Properties: map[string]string{}, Snapshots: []Snapshot{}}
}

// ParseTable reads a metadata file that Encode has written.
func ParseTable(data []byte) (*Table, error) {
	t := &Table{}
	if err := json.Unmarshal(data, t); err != nil {
		return nil, err
	}
	if len(t.Schemas) == 0 || t.Properties == nil {
		return nil, fmt.Errorf("expected schemas and properties, found %.100s", data)
	}

	m := &mapping{}
	if text, has := t.Properties[mappingProperty]; has {
		if err := json.Unmarshal([]byte(text), m); err != nil {
			return nil, fmt.Errorf("the property %s: %w", mappingProperty, err)
		}
	}
	if err := t.readLater(m); err != nil {
		return nil, err
	}

	for i := range t.Schemas {
		t.Schemas[i].mapping = m
	}
	return t, nil
}

// Revision is the one by which the table's records are decoded.
func (t *Table) Revision() columns.Revision { return t.Schema().mapping.Revision }

// NotePlainKeys notes for good that a key has only looked as if it began with the id of a schema.
func (t *Table) NotePlainKeys() { t.Schema().mapping.PlainKeys = true }

// PlainKeys tells whether that was noted.
func (t *Table) PlainKeys() bool { return t.Schema().mapping.PlainKeys }

// Schema returns the current schema. A schema's id is its position.
func (t *Table) Schema() Schema { return t.Schemas[len(t.Schemas)-1] }

// Current returns the current snapshot, or nil.
func (t *Table) Current() *Snapshot {
	if len(t.Snapshots) == 0 {
		return nil
	}
	return &t.Snapshots[len(t.Snapshots)-1]
}

// AddSnapshot makes these manifests the table's content as of its Version and UpdatedMilli.
func (t *Table) AddSnapshot(op Operation, list string, manifests []Manifest) {
	s := Snapshot{
		ID:           t.Version,
		Sequence:     t.Version,
		AtMilli:      t.UpdatedMilli,
		ManifestList: t.Location + "/" + list,
		SchemaID:     t.Schema().ID,
		Summary:      t.summary(op, manifests),
	}

	if parent := t.Current(); parent != nil {
		s.ParentID = parent.ID
	}
	t.Snapshots = append(t.Snapshots, s)
}

// Our own members of a snapshot's summary.
const (
	undecodedTotal = "thermocline.undecoded-records"
	unfitTotal     = "thermocline.unfit-records"
	leftOutTotal   = "thermocline.placeholder-records"
)

// summary has the members that the specification names.
func (t *Table) summary(op Operation, manifests []Manifest) map[string]string {
	counts := map[string]int64{
		"total-data-files": 0, "total-records": 0, "total-files-size": 0,
		"total-delete-files": 0, "total-position-deletes": 0, "total-equality-deletes": 0,
		"added-data-files": 0, "added-records": 0, "added-files-size": 0,
	}
	for _, m := range manifests {
		counts["total-data-files"] += m.Files
		counts["total-records"] += m.Rows
		counts["total-files-size"] += m.DataBytes
		counts[undecodedTotal] += m.Undecoded
		counts[unfitTotal] += m.Unfit
		counts[leftOutTotal] += m.LeftOut

		if d := m.Deletes; d != nil {
			counts["total-delete-files"] += d.Files
			counts["total-position-deletes"] += d.Rows
			counts["total-files-size"] += d.DataBytes
		}

		if m.Version == t.Version {
			counts["added-data-files"] += m.AddedFiles
			counts["added-records"] += m.AddedRows
			counts["added-files-size"] += m.AddedBytes
			counts["deleted-data-files"] += m.DeletedFiles
			counts["deleted-records"] += m.DeletedRows
			counts["removed-files-size"] += m.DeletedBytes
		}
	}

	summary := map[string]string{"operation": string(op)}
	for name, n := range counts {
		summary[name] = strconv.FormatInt(n, 10)
	}
	return summary
}

// total returns a number of the current snapshot's summary, or 0.
func (t *Table) total(name string) int64 {
	if t.Current() == nil {
		return 0
	}
	n, _ := strconv.ParseInt(t.Current().Summary[name], 10, 64) // AddSnapshot has written it, or nobody.
	return n
}

// Totals returns the size of the current snapshot. Deleted rows count only for their bytes.
func (t *Table) Totals() (files, rows, bytes int64) {
	rows = t.total("total-records") - t.total("total-position-deletes")
	return t.total("total-data-files"), rows, t.total("total-files-size")
}

// Undecoded counts the rows of the current snapshot that have a kafka_error, but for those in outdated files.
func (t *Table) Undecoded() int64 { return t.total(undecodedTotal) }

// Unfit counts the rows in the current snapshot's files that have a kafka_value. Deleted rows count too.
func (t *Table) Unfit() int64 { return t.total(unfitTotal) }

// LeftOut counts the rows of the current snapshot in which a placeholder stands for a value.
func (t *Table) LeftOut() int64 { return t.total(leftOutTotal) }

// Expire forgets the snapshots that were replaced before a time, and tells whether there were any.
func (t *Table) Expire(before time.Time) bool {
	n := 0
	for n+1 < len(t.Snapshots) && t.Snapshots[n+1].AtMilli < before.UnixMilli() {
		n++
	}
	t.Snapshots = slices.Delete(t.Snapshots, 0, n)
	return n > 0
}

// Snapshots that were replaced long ago take less room. Their summary goes after briefAfter, and after
// thinAfter only the last of each thinTo stays. A job that reads the changes of each day finds them all.
const (
	briefAfter = time.Hour
	thinAfter  = 25 * time.Hour
	thinTo     = time.Hour
)

// Thin keeps the metadata file small, however long snapshots are kept. The snapshots that stay keep the
// ids of their parents, so that a reader of changes fails instead of missing some.
func (t *Table) Thin(now time.Time) {
	kept := t.Snapshots[:0]
	for i, s := range t.Snapshots {
		if i == len(t.Snapshots)-1 {
			kept = append(kept, s)
			break
		}

		replaced := t.Snapshots[i+1].AtMilli
		age := now.Sub(time.UnixMilli(replaced))
		if age > briefAfter && len(s.Summary) > 1 {
			s.Summary = map[string]string{"operation": s.Summary["operation"]}
		}

		lastOfItsHour := s.AtMilli/thinTo.Milliseconds() != replaced/thinTo.Milliseconds()
		if i == 0 || age <= thinAfter || lastOfItsHour {
			kept = append(kept, s)
		}
	}
	t.Snapshots = kept
}

// EncodeColumns returns a metadata file without snapshots, with which another writer can make the files of this version.
func (t *Table) EncodeColumns() ([]byte, error) {
	bare := Table{UUID: t.UUID, Version: t.Version, LastColumnID: t.LastColumnID, Schemas: t.Schemas, Properties: map[string]string{}}
	return bare.Encode()
}

// AdoptColumns takes those of the result of EncodeColumns, which must have grown from the table's own.
func (t *Table) AdoptColumns(encoded []byte) error {
	other, err := ParseTable(encoded)
	if err == nil {
		t.Schemas, t.LastColumnID = other.Schemas, other.LastColumnID
	}
	return err
}

// ExpireBefore forgets the snapshots of lower versions, but for the current one, and tells whether there were any.
func (t *Table) ExpireBefore(version int64) bool {
	n := 0
	for n+1 < len(t.Snapshots) && t.Snapshots[n].ID < version {
		n++
	}
	t.Snapshots = slices.Delete(t.Snapshots, 0, n)
	return n > 0
}

// Backdate sets the times that are later than now to now.
func (t *Table) Backdate(now time.Time) {
	t.UpdatedMilli = min(t.UpdatedMilli, now.UnixMilli())
	for i := range t.Snapshots {
		t.Snapshots[i].AtMilli = min(t.Snapshots[i].AtMilli, now.UnixMilli())
	}
}

// Values that the specification prescribes.
const (
	formatVersion = 2
	noSnapshot    = -1
	// noPartitionFields is one below the first id of a partition field.
	noPartitionFields = 999
)

// Encode returns the metadata file.
func (t *Table) Encode() ([]byte, error) {
	mapping, err := json.Marshal(t.Schema().mapping)
	if err != nil {
		return nil, err
	}
	t.Properties[mappingProperty] = string(mapping)
	if err := t.writeLater(); err != nil {
		return nil, err
	}

	type object = map[string]any
	file := struct {
		Format int `json:"format-version"`
		*Table
		SchemaID      int      `json:"current-schema-id"`
		Specs         []object `json:"partition-specs"`
		SpecID        int      `json:"default-spec-id"`
		LastPartition int      `json:"last-partition-id"`
		Orders        []object `json:"sort-orders"`
		OrderID       int      `json:"default-sort-order-id"`
		SnapshotID    int64    `json:"current-snapshot-id"`
		Refs          object   `json:"refs"`
		Log           []object `json:"snapshot-log"`
	}{
		Format:        formatVersion,
		Table:         t,
		SchemaID:      t.Schema().ID,
		LastPartition: noPartitionFields,
		SnapshotID:    noSnapshot,
		Refs:          object{},
		Log:           []object{},
		Specs:         []object{{"spec-id": 0, "fields": []object{}}},
		Orders:        []object{{"order-id": 0, "fields": []object{}}},
	}

	for _, s := range t.Snapshots {
		file.SnapshotID = s.ID
		file.Refs["main"] = object{"snapshot-id": s.ID, "type": "branch"}
		file.Log = append(file.Log, object{"snapshot-id": s.ID, "timestamp-ms": s.AtMilli})
	}
	return json.Marshal(file)
}
