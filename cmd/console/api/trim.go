package api

import (
	"cmp"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/cmd/console/survey"
	"thermocline/cmd/times"
	"thermocline/metadata/settings"
)

type trimRequest struct {
	ofTopic
	// Before is the first record to keep: offset:N, or a time such as 2001-02-15 or 30d (ago).
	Before string `query:"before" json:"-" required:"true"`
	// Partition chooses one. An offset needs it, unless the topic has only one.
	Partition *int32 `query:"partition" json:"-"`
}

// Trim is the deletion of a topic's oldest records.
type Trim struct {
	// Deleted and Kept count offsets in the chosen partitions. Compaction and transactions leave some without a record.
	Deleted int64 `json:"deleted"`
	Kept    int64 `json:"kept"`
	// Changes are those of the log starts of the first 500 partitions.
	Changes survey.List[OffsetChange] `json:"changes"`

	starts kadm.Offsets
}

func previewTrim(c *call, in trimRequest) (out Trim, _ error) {
	row, err := c.topic(in.Topic)
	if err != nil {
		return out, err
	}

	topic := &Topic{Name: in.Topic}
	c.addPolicies([]*Topic{topic})
	if topic.Policy != nil && !settings.Trimmable(topic.Policy.Cleanup, row.Config[settings.MirrorOf]) {
		return out, invalid(settings.TrimRule)
	}

	// A script whose variable is empty means one partition, and must not trim them all.
	if in.Partition == nil && c.r.URL.Query().Has("partition") {
		return out, invalid("partition is empty: give its number, or leave the parameter out to trim all partitions")
	}

	places := partitionsOf(row)
	if p := in.Partition; p != nil {
		if int(*p) >= len(places) {
			return out, invalid("there is no partition %d: the last is %d", *p, len(places)-1)
		}
		places = places[*p : *p+1]
	}

	if err := c.narrow(places, "start", "end"); err != nil {
		return out, err
	}
	if err := checkTrimPosition(in.Before, places); err != nil {
		return out, err
	}
	target, err := c.locate(places, in.Before)
	if err != nil {
		return out, err
	}

	for _, p := range places {
		start := max(p.Offset, min(target(p.Partition), p.End))
		out.Deleted += start - p.Offset
		out.Kept += p.End - start
		out.Changes = append(out.Changes, OffsetChange{Partition: p.Partition, Before: &p.Offset, After: start})

		// A table that outlives its topic's records loses all rows below the offset that is sent, even if no record goes.
		if start == p.Offset && !strings.HasPrefix(in.Before, "offset:") {
			start = 0
		}
		out.starts.AddOffset(p.Topic, p.Partition, min(start, max(target(p.Partition), 0)), -1)
	}
	out.Changes = page(out.Changes, paging{Limit: maxPageSize})
	return out, nil
}

// checkTrimPosition refuses what would delete more than was meant: a number that may be an offset or a
// time, a time in the future, one offset for several partitions, and an offset beyond the end.
func checkTrimPosition(position string, places []survey.Place) error {
	number, isOffset := strings.CutPrefix(position, "offset:")
	if !isOffset {
		_, err := times.CutOff(position, time.Now())
		if errors.Is(err, times.ErrFuture) {
			return invalid("%v: to delete all records, empty the topic", err)
		}
		if err != nil {
			return invalid("before is offset:N or a time: %v", err)
		}
		return nil
	}

	offset, err := strconv.ParseInt(number, 10, 64)
	switch {
	case err != nil || offset < 0:
		return invalid("expected an offset of 0 or more, found %.40q", number)
	case len(places) > 1:
		return invalid("each partition has offsets of its own: choose one")
	case offset > places[0].End:
		return invalid("partition %d ends at offset %d, before %d", places[0].Partition, places[0].End, offset)
	}
	return nil
}

func trimTopic(c *call, in trimRequest) (Trim, error) {
	out, err := previewTrim(c, in)
	if err != nil {
		return out, err
	}
	return out, c.deleteRecords(out.starts)
}

// deleteRecords has partitions begin at the given offsets.
func (c *call) deleteRecords(starts kadm.Offsets) error {
	deleted, err := c.admin().DeleteRecords(c.ctx, starts)
	err = cmp.Or(err, deleted.Error())
	if errors.Is(err, kerr.PolicyViolation) {
		return invalid(settings.TrimRule)
	}
	return err
}
