package api

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"golang.org/x/sync/errgroup"

	"thermocline/cmd/console/survey"
	"thermocline/ingest/acl"
	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/metadata/schema/columns"
	"thermocline/metadata/settings"
)

// Table is a topic's Iceberg table. All but its settings is absent until its first commit.
type Table struct {
	Topic string `json:"topic"`
	// Mode is the setting thermocline.table: off, bytes, text or schema.
	Mode string `json:"mode"`
	// TableMode is the setting thermocline.table.mode: append, upsert or debezium.
	TableMode string `json:"table_mode"`
	// Outlives tells that it keeps rows which the topic no longer has.
	Outlives bool `json:"outlives_topic"`
	// Retention is the age at which rows go: -1 is never, and -2 with their records.
	Retention int64 `json:"retention_ms"`
	// OnlyHere counts the offsets that it has taken, and that the topic no longer has; absent if a partition did not respond.
	OnlyHere *int64 `json:"offsets_only_in_table,omitempty"`
	// Snapshots counts those that queries can go back to, the oldest from OldestSnapshot on.
	Snapshots      int   `json:"snapshots"`
	OldestSnapshot int64 `json:"oldest_snapshot_ms,omitempty"`
	// State is only in a list: current, behind, creating, rewriting, failing, unreadable, or unknown if its broker did not respond or is taking it over.
	State string `json:"state,omitempty"`
	// BehindSeconds is only in a list. It is for how long the oldest record that it lacks has been in the topic, at least.
	BehindSeconds *float64 `json:"behind_seconds,omitempty"`
	// Failure says why its state is failing. It is absent unless the caller may describe the cluster.
	Failure string `json:"failure,omitempty"`
	// Problem says why a table of a list could not be read.
	Problem string `json:"problem,omitempty"`
	// Errors are some reasons of the undecoded rows. They are absent unless the caller may read the topic.
	Errors *survey.List[TableError] `json:"errors,omitempty"`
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
	// Misfits are absent if there are none, in a list, and unless the caller may read the topic.
	Misfits *Misfits `json:"misfits,omitempty"`
	// Differences say why it may not equal the table that Debezium follows, the most urgent first. They are absent while there is no table.
	Differences *survey.List[Difference] `json:"differences,omitempty"`
}

// TableError is a kafka_error, and how many rows have it.
type TableError struct {
	Reason string `json:"reason"`
	Rows   int64  `json:"rows"`
}

// Tables is a page of the tables.
type Tables struct {
	Total  int                `json:"total"`
	Tables survey.List[Table] `json:"tables"`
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

// loadTable describes a topic's table by its metadata file, which is nil before the first commit.
func loadTable(c *call, topic *metadata.Topic) (Table, *tables.Version, error) {
	config := settings.TableOf(topic.Config)
	out := Table{
		Topic: topic.Name, Mode: cmp.Or(topic.Config[tables.Setting], "off"),
		TableMode: config.Mode, Outlives: config.Outlives(), Retention: config.RetentionMs,
	}
	if !tables.Enabled(topic) {
		return out, nil, nil
	}

	v, err := c.station.Tables().Load(c.ctx, topic)
	if errors.Is(err, tables.ErrNoTable) {
		return out, nil, nil
	}
	if err != nil {
		return out, nil, err
	}

	out.Location = v.Location
	out.Updated = v.Current().AtMilli
	out.Snapshots, out.OldestSnapshot = len(v.Snapshots), v.Snapshots[0].AtMilli
	out.Files, out.Rows, out.Bytes = v.Totals()
	out.Undecoded = v.Undecoded()
	out.Differences = new(differencesOf(v.Differences(topic), c.May(acl.Read, acl.Topic(topic.Name))))
	return out, v, nil
}

// sumOffsets adds up a number of each partition of a topic. It returns nil if one did not respond.
func sumOffsets(listed map[int32]kadm.ListedOffset, of func(kadm.ListedOffset) int64) *int64 {
	var sum int64
	for _, o := range listed {
		if o.Err != nil {
			return nil
		}
		sum += max(0, of(o))
	}

	if len(listed) == 0 {
		return nil
	}
	return &sum
}

func behind(v *tables.Version, ends map[int32]kadm.ListedOffset) *int64 {
	return sumOffsets(ends, func(end kadm.ListedOffset) int64 { return end.Offset - v.NextOffset(end.Partition) })
}

func getTable(c *call, in ofTopic) (out Table, _ error) {
	topic, err := c.topic(in.Topic)
	if err != nil {
		return out, err
	}
	out, v, err := loadTable(c, topic)
	if v == nil {
		return out, err
	}

	if c.May(acl.Read, acl.Topic(topic.Name)) {
		out.Columns = columnsOf(v.Schema().Fields)
		out.Misfits = misfitsOf(c, topic, v)
		if out.Errors, err = errorsOf(c, topic, v); err != nil {
			return out, err
		}
	}

	if ends, err := c.admin().ListEndOffsets(c.ctx, topic.Name); err == nil {
		out.Behind = behind(v, ends[topic.Name])
	}
	if !out.Outlives {
		return out, nil
	}

	if starts, err := c.admin().ListStartOffsets(c.ctx, topic.Name); err == nil {
		out.OnlyHere = sumOffsets(starts[topic.Name], func(start kadm.ListedOffset) int64 {
			return min(start.Offset, v.NextOffset(start.Partition)) - v.StartOffset(start.Partition)
		})
	}
	return out, nil
}

// errorsOf returns the most common reason first.
func errorsOf(c *call, topic *metadata.Topic, v *tables.Version) (*survey.List[TableError], error) {
	if v.Undecoded() == 0 {
		return nil, nil
	}
	counts, err := c.station.Tables().Errors(c.ctx, topic, v)

	var list survey.List[TableError]
	for reason, rows := range counts {
		list = append(list, TableError{Reason: reason, Rows: rows})
	}
	slices.SortFunc(list, func(a, b TableError) int { return cmp.Or(cmp.Compare(b.Rows, a.Rows), cmp.Compare(a.Reason, b.Reason)) })
	return &list, err
}

func listTables(c *call, in search) (out Tables, _ error) {
	const loadsAtOnce = 8

	all := slices.DeleteFunc(slices.Clone(c.station.View().Topics()), func(t *metadata.Topic) bool {
		return !tables.Enabled(t) || !in.finds(t.Name) || !c.May(acl.Describe, acl.Topic(t.Name))
	})
	slices.SortFunc(all, func(a, b *metadata.Topic) int { return cmp.Compare(a.Name, b.Name) })
	shown := page(all, in.paging)
	out.Total, out.Tables = len(all), make([]Table, len(shown))
	if len(shown) == 0 {
		return out, nil
	}

	var names []string
	for _, t := range shown {
		names = append(names, t.Name)
	}
	ends, _ := c.admin().ListEndOffsets(c.ctx, names...) // Behind is absent for the topics that it lacks.
	work, mayWatch := c.station.TableWork(c.ctx), c.May(acl.Describe, acl.Cluster)

	var loads errgroup.Group
	loads.SetLimit(loadsAtOnce)
	for i, t := range shown {
		loads.Go(func() error {
			table, v, err := loadTable(c, t)
			if err != nil {
				table.Problem = err.Error()
			} else if v != nil {
				table.Behind = behind(v, ends[t.Name])
			}

			table.addState(work, mayWatch)
			out.Tables[i] = table
			return nil
		})
	}
	return out, loads.Wait()
}
