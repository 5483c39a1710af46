package source

import (
	"errors"
	"fmt"
	"time"
)

// Day is the unit of a field that holds a date.
const Day = 24 * time.Hour

// TimeValue is what a record's JSON has for a field that holds a date or a time.
type TimeValue struct {
	Text string
	// Number says that Text is a JSON number, and not the content of a string.
	Number bool
	// Unit is what the field counts since 1970. It is 0 if the format has no such number.
	Unit time.Duration
	// Local says that the field holds what a calendar and a clock show, in no time zone.
	Local bool
}

// ReadTime gives a TimeValue its meaning, or returns ErrAsWritten.
type ReadTime func(TimeValue) (time.Time, error)

// ErrAsWritten is how a ReadTime says that a value is in the format's own notation, such as a count of Unit.
var ErrAsWritten = errors.New("the time is in the format's own notation")

// ReadRFC3339 is the ReadTime of programs, whose JSON has no other notations. A time without a zone is in UTC.
func ReadRFC3339(v TimeValue) (time.Time, error) {
	if v.Number || v.Unit == 0 {
		return time.Time{}, ErrAsWritten
	}

	for _, layout := range []string{time.RFC3339, time.DateOnly, "2006-01-02T15:04:05", time.DateTime} {
		if t, err := time.Parse(layout, v.Text); err == nil {
			return t, nil
		}
	}

	if v.Unit == Day {
		return time.Time{}, fmt.Errorf("expected a date such as 2026-03-04, or days since 1970; found %.60q", v.Text)
	}

	return time.Time{}, fmt.Errorf("expected a time such as 2026-03-04 06:55:00 or 2026-03-04T06:55:00+01:00, or a number; found %.60q", v.Text)
}
