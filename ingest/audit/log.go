package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"time"
)

// Outcomes beside the names of errors.
const (
	Done   = "done"
	Denied = "denied"
	// Unknown: the connection ended while the change was under way.
	Unknown = "unknown"
)

// Event is one line. No field may hold a secret.
type Event struct {
	Principal string `json:"principal"`
	Host      string `json:"host"`
	Client    string `json:"client,omitempty"` // the client id: whatever the client says
	Action    string `json:"action"`           // for a Kafka request its name
	Resource  string `json:"resource,omitempty"`
	Detail    string `json:"detail,omitempty"`
	Outcome   string `json:"outcome"`
	// Routine: applications may do this all the time, so it is thinned out as refusals are.
	Routine bool `json:"-"`
}

// certain tells that an event is never left out: something has changed, or may have.
func (e *Event) certain() bool {
	return !e.Routine && (e.Outcome == Done || e.Outcome == "REQUEST_TIMED_OUT")
}

const (
	// fileBytes is when a file is full; filesKept are kept beside the one that is written.
	fileBytes = 32 << 20
	filesKept = 7
	// nameBytes bounds each text of a line, but detailBytes the detail of a change.
	nameBytes   = 300
	detailBytes = 8 << 10
	// linesOfOne and linesOfAll bound what is written in a minute of events that are not certain.
	linesOfOne = 60
	linesOfAll = 600
)

// Log is an audit log, for any goroutine. Nil records nothing.
type Log struct {
	path string
	log  *slog.Logger
	now  func() time.Time
	full int64

	refusals, routine thinning // apart, so that busy applications hide no attack
	writing           sync.Mutex
}

// New returns the log in the file at path; without a path, lines go to log.
func New(path string, log *slog.Logger) *Log {
	return &Log{path: path, log: log, now: time.Now, full: fileBytes}
}

// Check tells whether the file can be written, and makes it.
func (l *Log) Check() error { return l.write(nil, false) }

// Record writes events. It waits for the disk if one of them is a change.
func (l *Log) Record(events ...Event) {
	if l == nil {
		return
	}
	var lines bytes.Buffer
	now, durable := l.now(), false
	for _, e := range events {
		e.shorten()
		thin := &l.refusals
		if e.Routine {
			thin = &l.routine
		}
		if omitted, ok := thin.admit(now, e); ok {
			durable = durable || e.certain()
			to := json.NewEncoder(&lines)
			to.SetEscapeHTML(false)
			_ = to.Encode(line{now.UTC().Truncate(time.Millisecond), e, omitted}) // texts and numbers, into memory
		}
	}
	switch {
	case lines.Len() == 0:
	case l.path == "":
		l.log.Info("audit", "events", lines.String())
	default:
		if err := l.write(lines.Bytes(), durable); err != nil {
			l.log.Warn("the audit log cannot be written: see to audit.log.file", "error", err, "events", lines.String())
		}
	}
}

type line struct {
	Time time.Time `json:"time"`
	Event
	Omitted int `json:"omitted,omitempty"`
}

func (e *Event) shorten() {
	e.Principal, e.Client, e.Resource = short(e.Principal), short(e.Client), short(e.Resource)
	if e.Detail = cut(e.Detail, detailBytes); !e.certain() {
		e.Detail = short(e.Detail)
	}
}

func short(s string) string { return cut(s, nameBytes) }

func cut(s string, most int) string {
	if len(s) > most {
		return s[:most] + "…"
	}
	return s
}

func (l *Log) write(lines []byte, durable bool) error {
	f, err := l.open()
	if err != nil {
		return err
	}
	_, err = f.Write(lines) // appended as one piece
	if info, _ := f.Stat(); err == nil && durable && info != nil && info.Mode().IsRegular() {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// open opens the file, a new one if it is full. Devices and links, as /dev/stdout, stay.
func (l *Log) open() (*os.File, error) {
	l.writing.Lock()
	defer l.writing.Unlock()
	if info, err := os.Lstat(l.path); err == nil && info.Mode().IsRegular() && info.Size() >= l.full {
		for age := filesKept; age > 0; age-- {
			if err := os.Rename(l.name(age-1), l.name(age)); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, err
			}
		}
	}
	return os.OpenFile(l.path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
}

func (l *Log) name(age int) string {
	if age == 0 {
		return l.path
	}
	return fmt.Sprintf("%s.%d", l.path, age)
}

// thinning remembers what was written in the present minute.
type thinning struct {
	mu      sync.Mutex
	began   time.Time
	seen    map[Event]bool
	lines   map[string]int // by principal
	omitted int
}

// admit tells whether an event is written, and how many were not since the last.
func (t *thinning) admit(now time.Time, e Event) (omitted int, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now.Sub(t.began) >= time.Minute {
		t.began, t.seen, t.lines = now, map[Event]bool{}, map[string]int{}
	}
	if !e.certain() {
		if t.seen[e] || t.lines[e.Principal] >= linesOfOne || len(t.seen) >= linesOfAll {
			t.omitted++
			return 0, false
		}
		t.seen[e] = true
		t.lines[e.Principal]++
	}
	omitted, t.omitted = t.omitted, 0
	return omitted, true
}
