package mirror

import (
	"fmt"
	"io"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"thermocline/cmd/cli"
)

// meter counts what is copied, and holds it to a rate. It is safe for concurrent use.
type meter struct {
	limit float64 // bytes a second; 0: none

	mu    sync.Mutex
	bytes int64
	paid  time.Time // when all that was copied is within the limit

	// compared is the part of bytes that was only read.
	compared atomic.Int64
}

// compare is copied for bytes that are only read. They count towards the rate too.
func (m *meter) compare(bytes int) time.Duration {
	m.compared.Add(int64(bytes))
	return m.copied(bytes, bytes)
}

// written leaves out what was only compared.
func (m *meter) written() int64 { return m.total() - m.compared.Load() }

// copied counts a response's bytes, and returns how long their lane is to wait.
// Those that were not used are fetched again, and count towards the rate each time.
func (m *meter) copied(bytes, used int) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.bytes += int64(used); m.limit == 0 {
		return 0
	}
	if earliest := time.Now().Add(-time.Second); m.paid.Before(earliest) {
		m.paid = earliest
	}
	m.paid = m.paid.Add(time.Duration(float64(bytes) / m.limit * float64(time.Second)))
	return time.Until(m.paid)
}

func (m *meter) total() int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.bytes
}

// sample is how far the mirror was at some time.
type sample struct {
	at         time.Time
	bytes, lag int64
}

// trend is the last samples, the oldest first.
type trend []sample

func (t *trend) add(s sample) {
	const kept = 15
	*t = append((*t)[max(len(*t)-kept, 0):], s)
}

// String tells lag, speed and time left. That follows from how the lag shrinks, not from
// the speed: the source's producers go on.
func (t trend) String() string {
	first, now := t[0], t[len(t)-1]
	passed := max(now.at.Sub(first.at), time.Millisecond)
	line := fmt.Sprintf("%.1f MB copied, %.1f MB/s", float64(now.bytes)/1e6, float64(now.bytes-first.bytes)/1e6/passed.Seconds())
	switch gained := first.lag - now.lag; {
	case now.lag == 0:
		return line + ", caught up"
	case gained <= 0:
		return fmt.Sprintf("%s, %d records behind, not catching up yet", line, now.lag)
	default:
		left := time.Duration(min(passed.Seconds()*float64(now.lag)/float64(gained), 1e9)+1) * time.Second
		return fmt.Sprintf("%s, %d records behind, %v left", line, now.lag, left)
	}
}

// voice tells the operator what happens. One goroutine uses it.
type voice struct {
	out io.Writer
	// held is when each thing that once has said held last, round when this round began.
	held   map[string]time.Time
	round  time.Time
	logged time.Time // of the last status
}

// line says something, in the place of the status on a terminal.
func (v *voice) line(format string, args ...any) {
	if cli.IsTerminal(v.out) {
		fmt.Fprint(v.out, "\r\x1b[K")
	}
	fmt.Fprintf(v.out, format+"\n", args...)
}

// once says what holds, but not again while it goes on to hold.
func (v *voice) once(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if _, said := v.held[text]; !said {
		v.line("%s", text)
	}
	v.held[text] = v.round
}

// newsAfter is how long something must not have held to be said again: a slow producer
// shows in one round, and not in the next.
const newsAfter = 10 * time.Second

func (v *voice) nextRound(now time.Time) {
	maps.DeleteFunc(v.held, func(_ string, at time.Time) bool { return v.round.Sub(at) >= newsAfter })
	v.round = now
}

// status keeps one line of a terminal up to date; a log gets one every ten seconds.
func (v *voice) status(text string) {
	if cli.IsTerminal(v.out) {
		fmt.Fprint(v.out, "\r\x1b[K", text)
	} else if time.Since(v.logged) >= 10*time.Second {
		v.logged = time.Now()
		v.line("%s", text)
	}
}

func count(n int, thing string) string {
	return fmt.Sprintf("%d %s", n, cli.Plural(n, thing, thing+"s"))
}
