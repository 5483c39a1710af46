package avro

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"thermocline/metadata/schema/internal/source"
)

// countedSince1970 returns the unit of a date or a timestamp, and 0 for any other type.
func (n *node) countedSince1970() time.Duration {
	if n.kind != "int" && n.kind != "long" {
		return 0
	}

	switch strings.TrimPrefix(n.logical, "local-") {
	case "date":
		return source.Day
	case "timestamp-millis":
		return time.Millisecond
	case "timestamp-micros":
		return time.Microsecond
	case "timestamp-nanos":
		return time.Nanosecond
	}

	return 0
}

// keepsAsText tells whether a union passes over its branch for times, because it also holds text.
// Only ISO 8601 is surely a time there: "01234" may be a postal code, which would become a moment of 1970.
func (n *node) keepsAsText(branch *node, v any) bool {
	text, isText := v.(string)
	unit := branch.countedSince1970()
	if !isText || unit == 0 {
		return false
	}

	holdsText := func(b *node) bool { return b.kind == "string" || b.kind == "bytes" && !b.isDecimal() }
	if !slices.ContainsFunc(n.branches, holdsText) {
		return false
	}

	_, err := source.ReadRFC3339(source.TimeValue{Text: text, Unit: unit})
	losesTimeOfDay := unit == source.Day && len(text) > len(time.DateOnly)
	return err != nil || losesTimeOfDay
}

// time writes a date or a timestamp.
func (e *encoder) time(n *node, text string, isNumber bool) error {
	v := source.TimeValue{Text: text, Number: isNumber, Unit: n.countedSince1970()}
	v.Local = v.Unit == source.Day || strings.HasPrefix(n.logical, "local-")

	t, err := e.readTime(v)
	if errors.Is(err, source.ErrAsWritten) {
		return e.count(n, strings.TrimSpace(text))
	}
	if err != nil {
		return err
	}

	count, err := countOf(t, v)
	if err != nil {
		return err
	}

	return e.count(n, strconv.FormatInt(count, 10))
}

func (e *encoder) count(n *node, number string) error {
	if e.number(n, number) != nil {
		return fmt.Errorf("expected a date or a time, or a whole number that fits the %s (%s); found %.60s", n.kind, n.logical, number)
	}

	return nil
}

// countOf converts a time to the unit of its field. What is finer than the unit is cut off.
func countOf(t time.Time, v source.TimeValue) (int64, error) {
	if v.Local {
		_, offset := t.Zone()
		t = t.Add(time.Duration(offset) * time.Second)
	}

	switch v.Unit {
	case source.Day:
		if !t.Truncate(source.Day).Equal(t) {
			return 0, fmt.Errorf("expected a date such as 2026-03-04, found %.60q, whose time of day would be lost", v.Text)
		}
		return t.Unix() / int64(source.Day/time.Second), nil
	case time.Millisecond:
		return t.UnixMilli(), nil
	case time.Microsecond:
		return t.UnixMicro(), nil
	}

	if !time.Unix(0, t.UnixNano()).Equal(t) {
		return 0, fmt.Errorf("expected a time from 1678 to 2261, which nanoseconds since 1970 can hold; found %.60q", v.Text)
	}

	return t.UnixNano(), nil
}
