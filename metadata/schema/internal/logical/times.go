package logical

import (
	"bytes"
	"strconv"
	"time"

	"thermocline/metadata/schema/columns"
)

const (
	secondsPerDay = 24 * 60 * 60

	// maxSeconds is about 285,000 years from 1970. Debezium writes PostgreSQL's infinity as one of several
	// values, by its version and the column's type, which all lie further away.
	maxSeconds = 9_000_000_000_000
	// maxYear keeps the arithmetic on a year from overflowing. maxSeconds is the closer bound.
	maxYear = 1_000_000
	// infiniteNanos is the least of those values where it counts nanoseconds, and so lies in the year 2262.
	infiniteNanos = 9_223_372_036_825_200_000
)

func within(n, limit int64) bool { return -limit < n && n < limit }

func days(r *Reading, v columns.Value) columns.Value {
	if !within(v.Int, maxSeconds/secondsPerDay) {
		return r.lost()
	}
	return columns.OfInt(v.Int)
}

func millis(r *Reading, v columns.Value) columns.Value { return r.timestamp(time.UnixMilli(v.Int)) }

func micros(r *Reading, v columns.Value) columns.Value { return r.timestamp(time.UnixMicro(v.Int)) }

func nanos(r *Reading, v columns.Value) columns.Value {
	if !within(v.Int, infiniteNanos) {
		return r.lost()
	}
	return r.timestamp(time.Unix(0, v.Int))
}

// timestamp rounds down to microseconds, which is all that Iceberg holds.
func (r *Reading) timestamp(t time.Time) columns.Value {
	if !within(t.Unix(), maxSeconds) {
		return r.lost()
	}

	if t.Nanosecond()%1000 != 0 {
		r.Partial = true
	}
	return columns.OfInt(t.UnixMicro())
}

func dateMessage(r *Reading, v columns.Value) columns.Value {
	year, month, day := v.Items[0].Int, v.Items[1].Int, v.Items[2].Int
	t := time.Date(int(year), time.Month(month), int(day), 0, 0, 0, 0, time.UTC)

	// A zero marks a part as unknown, as the year of an anniversary is.
	exists := int64(t.Year()) == year && int64(t.Month()) == month && int64(t.Day()) == day
	if year == 0 || !exists {
		return r.lost()
	}
	return days(r, columns.OfInt(t.Unix()/secondsPerDay))
}

// withoutZone drops the Z that Debezium appends even to values that have no zone.
func withoutZone(v columns.Value) []byte { return bytes.TrimSuffix(v.Bytes, []byte("Z")) }

func isoTime(_ *Reading, v columns.Value) columns.Value { return columns.OfBytes(withoutZone(v)) }

func isoDate(r *Reading, v columns.Value) columns.Value {
	t, ok := parseTime(time.DateOnly, withoutZone(v))
	if !ok {
		return r.lost()
	}
	return days(r, columns.OfInt(t.Unix()/secondsPerDay))
}

func isoTimestamp(r *Reading, v columns.Value) columns.Value {
	t, ok := parseTime("2006-01-02T15:04:05", withoutZone(v))
	if !ok {
		return r.lost()
	}
	return r.timestamp(t)
}

func zonedTimestamp(r *Reading, v columns.Value) columns.Value {
	t, ok := parseTime(time.RFC3339, v.Bytes)
	if !ok { // Offsets from before the time zones have seconds.
		t, ok = parseTime(time.RFC3339+":00", v.Bytes)
	}

	if !ok {
		return r.lost()
	}
	return r.timestamp(t)
}

// parseTime also reads the years before 0 and after 9999, which Java writes with a sign.
func parseTime(layout string, text []byte) (time.Time, bool) {
	signed := len(text) > 0 && (text[0] == '+' || text[0] == '-')
	if !signed {
		t, err := time.ParseInLocation(layout, string(text), time.UTC)
		return t, err == nil
	}

	digits, rest, _ := bytes.Cut(text[1:], []byte("-"))
	year, err := strconv.Atoi(string(text[:1+len(digits)]))
	if err != nil || !within(int64(year), maxYear) {
		return time.Time{}, false
	}

	// The calendar repeats after 400 years, so this year has the same days.
	standIn := 2000 + year%400
	t, err := time.ParseInLocation(layout, strconv.Itoa(standIn)+"-"+string(rest), time.UTC)
	return t.AddDate(year-standIn, 0, 0), err == nil
}

// timeOfDay converts to text, since Spark refuses a whole table that has a column of Iceberg's type time.
func timeOfDay(unit time.Duration) Convert {
	perSecond := int64(time.Second / unit)
	return func(r *Reading, v columns.Value) columns.Value {
		return r.clock(v.Int/perSecond, v.Int%perSecond*int64(unit))
	}
}

func timeMessage(r *Reading, v columns.Value) columns.Value {
	limits := [...]int64{25, 60, 60, int64(time.Second)}
	for i, part := range v.Items {
		if part.Int < 0 || part.Int >= limits[i] {
			return r.lost()
		}
	}

	hours, minutes, seconds := v.Items[0].Int, v.Items[1].Int, v.Items[2].Int
	return r.clock(hours*3600+minutes*60+seconds, v.Items[3].Int)
}

// clock writes a time as PostgreSQL does. One of MySQL may be negative, or longer than a day.
func (r *Reading) clock(seconds, nanoseconds int64) columns.Value {
	text := r.text[:0]
	if seconds < 0 || nanoseconds < 0 {
		text = append(text, '-')
		seconds, nanoseconds = -seconds, -nanoseconds
	}

	hours := seconds / 3600
	if hours < 10 {
		text = append(text, '0')
	}
	text = strconv.AppendInt(text, hours, 10)
	for _, part := range [...]int64{seconds / 60 % 60, seconds % 60} {
		text = append(text, ':', '0'+byte(part/10), '0'+byte(part%10))
	}

	if nanoseconds > 0 {
		// The added second keeps the leading zeros, and its digit gives way to the point.
		point := len(text)
		text = strconv.AppendInt(text, int64(time.Second)+nanoseconds, 10)
		text[point] = '.'
		text = bytes.TrimRight(text, "0")
	}
	return r.keep(text)
}

// keep makes a value of text that was appended to r.text[:0].
func (r *Reading) keep(text []byte) columns.Value {
	r.text = text
	kept := r.Arena.Bytes(len(text))
	copy(kept, text)
	return columns.OfBytes(kept)
}
