// Package checkup looks at what a broker depends on, and says what it finds and what to do
// about it: the machine (Disk, Clock, Ports), the object store, a data directory,
// certificates, and brokers that run. Each check is bounded in time, leaves nothing behind,
// and may be made beside a running broker. What goes wrong in it is a Finding, not an error.
package checkup

import (
	"fmt"
	"io"
	"strings"
)

// Level is how bad a finding is.
type Level int

// The levels, from good to bad.
const (
	OK      Level = iota
	Warning       // a broker serves all the same
	Problem       // it does not, or records are at risk
)

// String is the level's name.
func (l Level) String() string { return [...]string{"ok", "warning", "problem"}[l] }

// MarshalText writes the level's name.
func (l Level) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// Finding is one thing that was looked at.
type Finding struct {
	Subject string `json:"subject"`
	Level   Level  `json:"level"`
	Found   string `json:"found"`
	// Remedy is empty if there is nothing to do, or Found says what.
	Remedy string `json:"remedy,omitempty"`
}

// Found makes a Finding.
func Found(subject string, level Level, format string, args ...any) Finding {
	return Finding{Subject: subject, Level: level, Found: fmt.Sprintf(format, args...)}
}

// Do adds the remedy.
func (f Finding) Do(remedy string) Finding {
	f.Remedy = remedy
	return f
}

// Worst is the highest level among findings.
func Worst(findings []Finding) (worst Level) {
	for _, f := range findings {
		worst = max(worst, f.Level)
	}
	return worst
}

// Print writes findings for people, each with its remedy below it.
func Print(w io.Writer, findings []Finding) {
	below := "\n" + strings.Repeat(" ", 22)
	for _, f := range findings {
		text := f.Found
		if f.Remedy != "" {
			text += "\n→ " + f.Remedy
		}
		fmt.Fprintf(w, "%-8s %-12s %s\n", f.Level, f.Subject, strings.ReplaceAll(text, "\n", below))
	}
}
