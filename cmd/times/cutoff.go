package times

import (
	"errors"
	"fmt"
	"strings"
	"time"
)

// ErrFuture is the error of CutOff for a time that is yet to come.
var ErrFuture = errors.New("that time is in the future")

// CutOff is Moment for a time before which records are deleted. It refuses what would delete more than
// was meant: a number, which may be an offset, and a time in the future, which may have a mistyped year.
func CutOff(s string, now time.Time) (time.Time, error) {
	if number := strings.TrimSpace(s); IsNumber(number) {
		return time.Time{}, fmt.Errorf("%s may be an offset or a time: write offset:%[1]s, a date such as 2001-02-15, or @ and seconds since 1970", number)
	}

	at, err := Moment(s, now)
	if err != nil {
		return time.Time{}, err
	}
	if at.After(now) {
		return time.Time{}, ErrFuture
	}
	return at, nil
}
