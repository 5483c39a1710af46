//go:build stores

package stores

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
)

// The operator writes these two values.
const oldestValue, promotedValue = "oldest", "promoted"

// outcome is what is known of a value that a producer was given.
type outcome int

const (
	pending outcome = iota
	acknowledged
	// abandoned values were pending when their producer was restarted. They may be in the log, or not.
	abandoned
)

// entry is a value's. library is nil for those of the operator.
type entry struct {
	library *library
	number  int
	outcome outcome
}

// ledger has what the producers were given, and what the clients have reported.
type ledger struct {
	libraries []*library

	mu      sync.Mutex
	entries map[string]*entry
	given   map[*library]int
	read    map[*library]map[string]bool
	// places has the value that each partition and offset has meant.
	places map[string]string
	// wrong has the first complaint about each library.
	wrong map[*library]error
}

func newLedger(libraries []*library) *ledger {
	l := &ledger{
		libraries: libraries,
		entries:   map[string]*entry{oldestValue: {outcome: acknowledged}, promotedValue: {outcome: acknowledged}},
		given:     map[*library]int{},
		read:      map[*library]map[string]bool{},
		places:    map[string]string{},
		wrong:     map[*library]error{},
	}
	for _, by := range libraries {
		l.read[by] = map[string]bool{}
	}
	return l
}

// give returns a producer's next value.
func (l *ledger) give(to *library) string {
	l.mu.Lock()
	defer l.mu.Unlock()

	value := to.value(l.given[to])
	l.entries[value] = &entry{library: to, number: l.given[to]}
	l.given[to]++
	return value
}

// nextValues are those that the producers will be given next.
func (l *ledger) nextValues() (values []string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, to := range l.libraries {
		values = append(values, to.value(l.given[to]))
	}
	return values
}

func (l *ledger) abandon(of *library) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, e := range l.entries {
		if e.library == of && e.outcome == pending {
			e.outcome = abandoned
		}
	}
}

// note takes a line that a relay has printed.
func (l *ledger) note(by *library, line string) {
	if err := l.enter(by, line); err != nil {
		l.complain(by, "%v", err)
	}
}

func (l *ledger) enter(by *library, line string) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	kind, rest, _ := strings.Cut(line, " ")
	switch {
	case kind == "acknowledged" && l.entries[rest] != nil:
		l.entries[rest].outcome = acknowledged
		return nil
	case kind == "read":
		value, _, err := l.place(rest)
		l.read[by][value] = true
		return err
	}
	return fmt.Errorf("expected an acknowledgement or a record, found %q", line)
}

// place takes a line of partition, offset and value.
func (l *ledger) place(line string) (value, partition string, _ error) {
	partition, rest, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
	offset, value, _ := strings.Cut(rest, " ")
	place := fmt.Sprintf("partition %s, offset %s", partition, offset)

	if l.entries[value] == nil {
		return "", "", fmt.Errorf("%s: found %q, which nobody wrote", place, value)
	}
	if before, known := l.places[place]; known && before != value {
		return "", "", fmt.Errorf("%s means two records: %s and %s", place, before, value)
	}
	l.places[place] = value
	return value, partition, nil
}

func (l *ledger) complain(about *library, format string, args ...any) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.wrong[about] == nil {
		l.wrong[about] = fmt.Errorf("%s: %s", about.driver, fmt.Sprintf(format, args...))
	}
}

func (l *ledger) complaints() error {
	l.mu.Lock()
	defer l.mu.Unlock()

	return errors.Join(slices.Collect(maps.Values(l.wrong))...)
}

// pending names a value whose producer has not reported yet.
func (l *ledger) pending() error {
	l.mu.Lock()
	defer l.mu.Unlock()

	for value, e := range l.entries {
		if e.outcome == pending {
			return fmt.Errorf("%s is not acknowledged", value)
		}
	}
	return nil
}

func (l *ledger) unacknowledged(values []string) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, value := range values {
		if e := l.entries[value]; e == nil || e.outcome != acknowledged {
			err = errors.Join(err, fmt.Errorf("%s is not acknowledged", value))
		}
	}
	return err
}

// unread names a value for each consumer that lacks one.
func (l *ledger) unread(values []string) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, by := range l.libraries {
		if i := slices.IndexFunc(values, func(value string) bool { return !l.read[by][value] }); i >= 0 {
			err = errors.Join(err, fmt.Errorf("the consumer of %s has not got %s", by.driver, values[i]))
		}
	}
	return err
}

// checkLog returns the values of a log that has all of the copy, and all that was acknowledged and not exported.
func (l *ledger) checkLog(log, copied string, exported []string) ([]string, error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	kept, err := l.valuesOf(log)
	if err != nil {
		return nil, err
	}
	values := slices.Collect(maps.Keys(kept))

	inCopy, err := l.valuesOf(copied)
	if err != nil {
		return nil, err
	}
	for value := range inCopy {
		if !kept[value] {
			return nil, fmt.Errorf("%s was in the copy, and is not in the log", value)
		}
	}

	for _, value := range exported {
		kept[value] = true
	}
	for value, e := range l.entries {
		if e.outcome == acknowledged && !kept[value] {
			return nil, fmt.Errorf("%s was acknowledged, and is neither in the log nor in the export", value)
		}
	}
	return values, nil
}

// valuesOf reads a log, in which the values of an idempotent producer must come once and in order.
func (l *ledger) valuesOf(log string) (map[string]bool, error) {
	values := map[string]bool{}
	latest := map[string]int{} // by partition and library

	for line := range strings.Lines(log) {
		value, partition, err := l.place(line)
		if err != nil {
			return nil, err
		}

		if e := l.entries[value]; e.library != nil && e.library.idempotent {
			stream := partition + e.library.driver
			switch {
			case values[value]:
				return nil, fmt.Errorf("%s is in the log twice", value)
			case e.number < latest[stream]:
				return nil, fmt.Errorf("partition %s has %s after %s", partition, value, e.library.value(latest[stream]))
			}
			latest[stream] = e.number
		}
		values[value] = true
	}
	return values, nil
}
