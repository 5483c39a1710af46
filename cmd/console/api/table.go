package api

import (
	"cmp"
	"errors"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/ingest/upkeep/tables"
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
}

func getTable(c *call, in ofTopic) (out Table, _ error) {
	topic, err := c.topic(in.Topic)
	if err != nil {
		return out, err
	}
	if out.Mode = cmp.Or(topic.Config[tables.Setting], "off"); !tables.Enabled(topic) {
		return out, nil
	}
	v, err := c.station.Tables().Load(c.ctx, topic)
	if errors.Is(err, tables.ErrNoTable) {
		return out, nil
	} else if err != nil {
		return out, err
	}
	out.Location, out.Updated = v.Location, v.Current().AtMilli
	out.Files, out.Rows, out.Bytes = v.Totals()
	out.Undecoded = v.Undecoded()
	if ends, err := c.admin().ListEndOffsets(c.ctx, topic.Name); err == nil && ends.Error() == nil {
		out.Behind = new(int64)
		ends.Each(func(end kadm.ListedOffset) { *out.Behind += max(0, end.Offset-v.NextOffset(end.Partition)) })
	}
	return out, nil
}
