package iceberg

import (
	"encoding/json"
	"reflect"
	"testing"
)

func TestAMappingOutlastsACopierOfTheLastRelease(t *testing.T) {
	table := NewTable("u")
	table.Version = 7

	whole := table.Schema().mapping
	whole.ChangeColumns, whole.Ordered, whole.SubjectSchema = 30, true, 5
	whole.Origins = map[int]origin{20: {Retired: true}, 21: {Retired: true, Renamed: true}, 22: {}}
	known := &mapping{Revision: whole.Revision, RecordColumns: whole.RecordColumns, Origins: map[int]origin{20: {}, 21: {}, 22: {}}}

	if _, err := table.Encode(); err != nil {
		t.Fatal(err)
	}

	// A copier keeps the version, and a broker commits the next.
	for version, want := range map[int64]*mapping{7: whole, 8: known} {
		text, err := json.Marshal(known)
		if err != nil {
			t.Fatal(err)
		}
		table.Version, table.Properties[mappingProperty] = version, string(text)

		file, err := json.Marshal(table)
		if err != nil {
			t.Fatal(err)
		}
		parsed, err := ParseTable(file)
		if err != nil {
			t.Fatal(err)
		}

		if found := parsed.Schema().mapping; !reflect.DeepEqual(found, want) {
			t.Errorf("version %d: expected %+v, found %+v", version, want, found)
		}
	}
}
