package encode

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"thermocline/cmd/input"
	"thermocline/cmd/times"
	"thermocline/metadata/schema"
)

const day = 24 * time.Hour

// timeReader reads the dates and times of a record's fields as produce reads the record's own timestamp.
type timeReader struct {
	// flags is nil where there is no command line.
	flags *input.Format
	// format is --timestamp-format, and epoch says that it names a unit.
	format string
	epoch  bool
	zone   *time.Location
	// instants read in zone. clocks read in UTC, where no hour is skipped in spring.
	instants, clocks parsers

	warn   func(string)
	warned bool
	// record is the one that is being encoded.
	record input.Record
}

// parsers are tried in this order, since one format seldom fits all the fields of a record.
type parsers struct {
	// format has --timestamp-format, and date the same without its time of day.
	format, date times.Parser
	plain        times.Parser
}

// timeOfDay matches the end of a layout from its hour on.
var timeOfDay = regexp.MustCompile(`[\s\p{Z},T]*(15|0?3:04).*`)

func newParsers(format string, zone *time.Location) parsers {
	p := parsers{format: times.Parser{Format: format, Zone: zone}, plain: times.Parser{Zone: zone}}
	if date := timeOfDay.ReplaceAllString(format, ""); date != format && strings.Contains(date, "06") {
		p.date = times.Parser{Format: date, Zone: zone}
	}

	return p
}

// inFormat reads a text by --timestamp-format.
func (p *parsers) inFormat(text string) (_ time.Time, ok bool) {
	for _, parser := range []*times.Parser{&p.format, &p.date} {
		if parser.Format == "" {
			break
		}
		if t, err := parser.Parse(text); err == nil {
			return t, true
		}
	}

	return time.Time{}, false
}

func newTimeReader(flags *input.Format, warn func(string)) (*timeReader, error) {
	r := &timeReader{flags: flags, warn: warn}
	if flags == nil {
		return r, nil
	}

	zone, err := flags.Zone()
	if err != nil {
		return nil, err
	}

	r.format, r.zone = flags.TimestampFormat, zone
	r.epoch = strings.HasPrefix(r.format, "epoch-")
	r.instants = newParsers(r.format, zone)
	r.clocks = newParsers(r.format, nil)

	return r, nil
}

// read is the function that schema.Encoder.EncodeWithTimes takes.
func (r *timeReader) read(v schema.TimeValue) (time.Time, error) {
	p := &r.instants
	if v.Local {
		p = &r.clocks
	}

	if !r.epoch {
		if t, ok := p.inFormat(v.Text); ok {
			return t, nil
		}
	}

	v.Text = strings.TrimSpace(v.Text)
	if v.Number || mayBeNumber(v.Text) && times.IsNumber(v.Text) {
		t, err := r.number(v)
		return t.In(cmp.Or(r.zone, time.UTC)), err
	}

	t, err := p.plain.Parse(v.Text)
	if err != nil && v.Local && r.zone != nil { // the zone may know an abbreviation
		t, err = r.instants.plain.Parse(v.Text)
	}
	if err != nil {
		return t, r.advise(err)
	}

	return t, nil
}

// mayBeNumber spares most dates and times a regular expression.
func mayBeNumber(text string) bool {
	return !strings.ContainsAny(text, ":/ ") && strings.LastIndexByte(text, '-') < 1
}

// number reads a count since 1970. Its unit is the field's, unless a flag says otherwise.
func (r *timeReader) number(v schema.TimeValue) (time.Time, error) {
	if v.Text == strings.TrimSpace(r.record.TimestampText) {
		return r.record.Timestamp, nil
	}

	if r.epoch && !r.formatIsForOthers(v) {
		return r.instants.format.Parse(v.Text)
	}

	if v.Unit == 0 { // the field has no unit, so the size must tell it
		t, err := r.instants.plain.Parse(v.Text)
		if err != nil {
			return t, r.advise(err)
		}
		return t, nil
	}

	looks, format := otherMeaning(v)
	if looks == "" {
		return time.Time{}, schema.ErrAsWritten
	}

	advice := "write it as in 2026-03-04 or 2026-03-04T06:55:00Z"
	if r.flags != nil && format != "" {
		advice = fmt.Sprintf("give --timestamp-format '%s'", format)
	}
	doubt := fmt.Sprintf("%s looks like %s, but the field counts %s since 1970", v.Text, looks, units[v.Unit].name)

	// A number in JSON is Avro's own notation, which consume --decode prints. Digits in text are not.
	isText := !v.Number || r.flags != nil && r.flags.Kind == "csv"
	if isText && format != "" {
		return time.Time{}, errors.New(doubt + ": " + advice + r.orAsCount(v))
	}

	if !r.warned {
		r.warned = true
		r.warn(fmt.Sprintf("%v: %s. It is published as that count. If that is wrong, %s.", r.record.At, doubt, advice))
	}

	return time.Time{}, schema.ErrAsWritten
}

func (r *timeReader) orAsCount(v schema.TimeValue) string {
	if r.flags == nil || v.Unit == day {
		return ""
	}

	return fmt.Sprintf(", or '%s' if it is such a count", units[v.Unit].format)
}

// formatIsForOthers reports whether a number is in its field's unit although --timestamp-format names another.
// So it is with a count of days, and with a time beside --timestamp-field whose size shows the field's unit.
func (r *timeReader) formatIsForOthers(v schema.TimeValue) bool {
	count, err := strconv.ParseInt(v.Text, 10, 64)
	if err != nil {
		return false
	}

	if v.Unit == day {
		return -daysMax < count && count < daysMax || times.CompactLayout(v.Text) != ""
	}

	return r.flags.TimestampField != "" && v.Unit != 0 && unitBySize(count) == v.Unit
}

// daysMax is the count of days in the year 10183.
const daysMax = 3_000_000

var units = map[time.Duration]struct{ name, format string }{
	day:              {"days", ""},
	time.Second:      {"seconds", "epoch-s"},
	time.Millisecond: {"milliseconds", "epoch-ms"},
	time.Microsecond: {"microseconds", "epoch-us"},
	time.Nanosecond:  {"nanoseconds", "epoch-ns"},
}

// unitBySize returns the unit in which a count since 1970 is a time from 1990 to 2099, or 0.
func unitBySize(count int64) time.Duration {
	const from, to = 631_152_000, 4_102_444_800 // in seconds

	for unit := time.Second; unit > 0; unit /= 1000 {
		if seconds := count / int64(time.Second/unit); from <= seconds && seconds < to {
			return unit
		}
	}

	return 0
}

// otherMeaning says what a number looks like if that is not a count of its field's unit, and which
// --timestamp-format, if any, reads it so.
func otherMeaning(v schema.TimeValue) (looks, format string) {
	// Spreadsheets count days from 1900. These are their years 2000 to 2099.
	const serialFrom, serialTo = 36_526, 73_051

	if layout := times.CompactLayout(v.Text); layout != "" {
		return "a date", layout
	}

	whole, _, _ := strings.Cut(v.Text, ".")
	count, err := strconv.ParseInt(whole, 10, 64)
	if err != nil {
		return "", ""
	}

	if unit := unitBySize(count); unit != 0 && unit != v.Unit {
		return units[unit].name + " since 1970", units[unit].format
	}
	if serialFrom <= count && count < serialTo {
		return "a spreadsheet's count of days since 1900", ""
	}

	return "", ""
}

// advise adds what to do to the error of a times.Parser.
func (r *timeReader) advise(err error) error {
	if r.flags != nil {
		return r.flags.AdviseOnTime(err)
	}
	if errors.As(err, new(*times.AmbiguousError)) {
		return fmt.Errorf("%w: write it as in 2026-03-04 or 2026-03-04T06:55:00Z", err)
	}

	return err
}
