package iceberg

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// laterProperty repeats what release 0.3.0 does not know of a mapping. Its copier writes each metadata file anew,
// and drops that from mappingProperty. It keeps a property that it does not know.
const laterProperty = "thermocline.columns.later"

// laterMapping is the content of laterProperty.
type laterMapping struct {
	// Version is that of the table for which this holds. A broker of 0.3.0 carries the property into its own
	// commits, of which it is not true: its files, for one, are not ordered.
	Version       int64 `json:"version"`
	ChangeColumns int   `json:"change_columns,omitempty"`
	Ordered       bool  `json:"ordered,omitempty"`
	SubjectSchema int32 `json:"subject_schema,omitempty"`
	// Retired and Renamed are the field ids of such origins.
	Retired []int `json:"retired,omitempty"`
	Renamed []int `json:"renamed,omitempty"`
}

// writeLater sets laterProperty by the table's mapping.
func (t *Table) writeLater() error {
	m := t.Schema().mapping
	later := laterMapping{Version: t.Version, ChangeColumns: m.ChangeColumns, Ordered: m.Ordered, SubjectSchema: m.SubjectSchema}

	for _, id := range slices.Sorted(maps.Keys(m.Origins)) {
		if m.Origins[id].Retired {
			later.Retired = append(later.Retired, id)
		}
		if m.Origins[id].Renamed {
			later.Renamed = append(later.Renamed, id)
		}
	}

	text, err := json.Marshal(later)
	t.Properties[laterProperty] = string(text)
	return err
}

// readLater puts back into a mapping what a copier has dropped.
func (t *Table) readLater(m *mapping) error {
	text, has := t.Properties[laterProperty]
	if !has {
		return nil
	}

	var later laterMapping
	if err := json.Unmarshal([]byte(text), &later); err != nil {
		return fmt.Errorf("the property %s: %w", laterProperty, err)
	}
	if later.Version != t.Version {
		return nil
	}

	m.ChangeColumns, m.Ordered, m.SubjectSchema = later.ChangeColumns, later.Ordered, later.SubjectSchema
	for id, o := range m.Origins {
		o.Retired, o.Renamed = slices.Contains(later.Retired, id), slices.Contains(later.Renamed, id)
		m.Origins[id] = o
	}
	return nil
}
