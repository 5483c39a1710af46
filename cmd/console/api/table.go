package api

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/cmd/console/survey"
	"thermocline/ingest/acl"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata/schema/columns"
)

// Table is a topic's Iceberg table. All but Mode is absent until its first commit.
type Table struct {
	// Mode is the setting thermocline.table: off, bytes, text or schema.
	Mode string `json:"mode"`
	// Location is where the table is in the bucket.
	Location string `json:"location,omitempty"`
	Rows     int64  `json:"rows"`
	Files    int64  `json:"files"`
	Bytes    int64  `json:"bytes"`
	// Undecoded counts the rows with a kafka_error.
	Undecoded int64 `json:"undecoded_rows"`
	// Updated is the time of its current snapshot.
	Updated int64 `json:"updated_ms,omitempty"`
	// Behind counts the topic's offsets that it has not reached; absent if a partition did not respond.
	Behind *int64 `json:"behind,omitempty"`
	// Columns are absent unless the caller may read the topic, as in the catalog.
	Columns *survey.List[Column] `json:"columns,omitempty"`
}

// Column is one of a table.
type Column struct {
	Name string `json:"name"`
	// Type is Iceberg's, such as long or list<string>.
	Type     string `json:"type"`
	Required bool   `json:"required"`
}

func columnsOf(fields []columns.Field) *survey.List[Column] {
	var list survey.List[Column]
	for _, f := range fields {
		list = append(list, Column{Name: f.Name, Type: typeName(f.Type), Required: f.Required})
	}
	return &list
}

func typeName(t columns.Type) string {
	if t.Kind == columns.Decimal {
		return fmt.Sprintf("decimal(%d, %d)", t.Precision, t.Scale)
	}
	if len(t.Fields) == 0 {
		return string(t.Kind)
	}

	var parts []string
	for _, f := range t.Fields {
		part := typeName(f.Type)
		if t.Kind == columns.Struct {
			part = f.Name + ": " + part
		}
		parts = append(parts, part)
	}
	return fmt.Sprintf("%s<%s>", t.Kind, strings.Join(parts, ", "))
}

func getTable(c *call, in ofTopic) (out Table, _ error) {
	topic, err := c.topic(in.Topic)
	if err != nil {
		return out, err
	}

	out.Mode = cmp.Or(topic.Config[tables.Setting], "off")
	if !tables.Enabled(topic) {
		return out, nil
	}

	v, err := c.station.Tables().Load(c.ctx, topic)
	if errors.Is(err, tables.ErrNoTable) {
		return out, nil
	}
	if err != nil {
		return out, err
	}

	out.Location = v.Location
	out.Updated = v.Current().AtMilli
	out.Files, out.Rows, out.Bytes = v.Totals()
	out.Undecoded = v.Undecoded()

	if c.May(acl.Read, acl.Topic(topic.Name)) {
		out.Columns = columnsOf(v.Schema().Fields)
	}

	ends, err := c.admin().ListEndOffsets(c.ctx, topic.Name)
	if err == nil && ends.Error() == nil {
		var behind int64
		ends.Each(func(end kadm.ListedOffset) { behind += max(0, end.Offset-v.NextOffset(end.Partition)) })
		out.Behind = &behind
	}
	return out, nil
}
