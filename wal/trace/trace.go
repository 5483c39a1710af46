// Package trace notes where the time of a request or an upload goes. It knows no format and
// no collector: finished spans are handed to a function (cmd/tracing makes OpenTelemetry's
// of them).
//
// A nil *Tracer gives nil spans, and every method of a nil *Span returns at once, without
// an allocation or a look at the clock: so code is traced without asking whether it is.
package trace

import (
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"
)

// Interval is a named length of time.
type Interval struct {
	Name       string
	Begin, End time.Time
	Attrs      []slog.Attr
}

// Record is a span that has ended.
type Record struct {
	Interval
	// Request: a client has asked for it.
	Request bool
	// Err is the first thing that went wrong.
	Err   error
	Parts []Interval
}

// maxParts bounds a Record; later ones are left out.
const maxParts = 64

// Tracer begins spans.
type Tracer struct {
	// Ratio is the share of requests that are traced, from 0 to 1.
	Ratio float64
	// Export is called on the path of data, from any goroutine: it must not wait.
	Export func(Record)
}

// Request begins the span of a request that came at that time, if the lot falls on it.
func (t *Tracer) Request(name string, came time.Time) *Span {
	if t == nil || rand.Float64() >= t.Ratio {
		return nil
	}
	return &Span{export: t.Export, last: came, r: Record{Interval: Interval{Name: name, Begin: came}, Request: true}}
}

// Work begins a span of the broker's own work, which is rare enough to be traced always.
func (t *Tracer) Work(name string) *Span {
	if t == nil {
		return nil
	}
	now := time.Now()
	return &Span{export: t.Export, last: now, r: Record{Interval: Interval{Name: name, Begin: now}}}
}

// Span is work under way. Any goroutine may use it; after End nothing has an effect.
type Span struct {
	export func(Record)

	mu   sync.Mutex
	r    Record
	last time.Time // when the last step was done
}

// change runs f unless the span is nil or has ended.
func (s *Span) change(f func()) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.r.End.IsZero() {
		f()
	}
}

// Set adds attributes: strings and integers.
func (s *Span) Set(attrs ...slog.Attr) {
	s.change(func() { s.r.Attrs = append(s.r.Attrs, attrs...) })
}

// Step tells that a step is done, which began where the one before ended.
func (s *Span) Step(name string) { s.change(func() { s.last = s.add(name, nil) }) }

// Branch tells that one of several things is done which began where the last step ended.
func (s *Span) Branch(name string, attrs ...slog.Attr) {
	s.change(func() { s.add(name, append([]slog.Attr(nil), attrs...)) })
}

func (s *Span) add(name string, attrs []slog.Attr) time.Time {
	now := time.Now()
	if len(s.r.Parts) < maxParts {
		s.r.Parts = append(s.r.Parts, Interval{Name: name, Begin: s.last, End: now, Attrs: attrs})
	}
	return now
}

// Fail notes an error, if it is one and the first.
func (s *Span) Fail(err error) {
	s.change(func() {
		if s.r.Err == nil {
			s.r.Err = err
		}
	})
}

// End exports the span.
func (s *Span) End() {
	s.change(func() {
		s.r.End = time.Now()
		s.export(s.r)
	})
}
