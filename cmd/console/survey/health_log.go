package survey

import (
	"context"
	"log/slog"
	"regexp"
	"time"
)

// logEvery is the pause between two surveys for the log.
const logEvery = time.Minute

// surveysBeforeLog is how many surveys in a row must have a finding before it is logged.
const surveysBeforeLog = 2

// logHealth has the controller log what `thermocline status` would say, until the station ends.
func (s *Station) logHealth() {
	l := healthLog{log: s.o.Logger}
	for s.pause(logEvery) {
		if s.o.View.Cluster().Controller != s.o.Self {
			l.seen = nil
			continue
		}
		if c := s.Cluster(); s.ctx.Err() == nil {
			l.note(s.ctx, c.Findings)
		}
	}
}

// healthLog logs a finding once, when a second survey has it too: a restart is no news.
type healthLog struct {
	log *slog.Logger
	// seen counts the surveys in a row that have had each finding.
	seen map[string]int
}

var logLevels = map[string]slog.Level{Critical: slog.LevelError, Warning: slog.LevelWarn}

func (l *healthLog) note(ctx context.Context, findings []Finding) {
	seen := map[string]int{}
	for _, f := range findings {
		if !f.Grave() {
			continue
		}

		key := withoutFigures(f.What)
		seen[key] = l.seen[key] + 1
		if seen[key] == surveysBeforeLog {
			l.log.Log(ctx, logLevels[f.Level], "the cluster is not well", "what", f.What, "do", f.Do)
		}
	}

	l.seen = seen
}

var figures = regexp.MustCompile(`([Bb]roker \d+)|\d+(?:\.\d+)?`)

// withoutFigures drops all numbers but those of brokers. Counts and durations change while their cause lasts.
func withoutFigures(what string) string { return figures.ReplaceAllString(what, "$1") }
