package embedded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"syscall"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// newZap makes etcd write to a broker's log. etcd calls much of its daily life
// info and much of its start-up a warning, so each level counts one less here.
// gaveUp is Config.GaveUp.
func newZap(l *slog.Logger, gaveUp func(error)) *zap.Logger {
	core := &slogCore{handler: l.With("part", "etcd").Handler()}
	if gaveUp == nil {
		return zap.New(core)
	}
	return zap.New(core, zap.WithFatalHook(fatal(gaveUp)), zap.WithPanicHook(forgetful(gaveUp)))
}

// fatal is what follows a line that etcd would end the process with.
type fatal func(error)

// OnWrite implements zapcore.CheckWriteHook.
func (f fatal) OnWrite(e *zapcore.CheckedEntry, fields []zapcore.Field) {
	f(errorOf(e, fields))
	select {} // etcd relies on it that nothing follows
}

// errorOf is a line of etcd's log as an error that wraps its cause.
func errorOf(e *zapcore.CheckedEntry, fields []zapcore.Field) error {
	err := errors.New(e.Message)
	for i := range fields {
		if cause, ok := fields[i].Interface.(error); ok {
			err = fmt.Errorf("%s: %w", e.Message, cause)
		}
	}
	return err
}

// forgetful is what follows a line that etcd would panic with. One of them is an operator's
// doing, and would come again at each start: the leader counts on entries that the log lacks.
// Nor is a lack of file descriptors a bug, though etcd panics when a snapshot meets it.
type forgetful func(error)

// OnWrite implements zapcore.CheckWriteHook.
func (f forgetful) OnWrite(e *zapcore.CheckedEntry, fields []zapcore.Field) {
	switch err := errorOf(e, fields); {
	case strings.HasPrefix(e.Message, "tocommit("):
		f(ErrRolledBack)
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		f(err)
	default:
		zapcore.WriteThenPanic.OnWrite(e, fields)
	}
	select {} // etcd relies on it that nothing follows
}

// ordinary is what etcd says, as of an error, in the life of a healthy member: for
// each of its listeners when it closes (one that ends while the member runs is
// told by Server.Err), when a new member looks for the version of its empty
// database, and while one that joins has yet to catch up, is not alone in joining,
// or has been made a full member by two others at once.
var ordinary = map[string]struct{}{
	"setting up serving from embedded etcd failed.":   {},
	"failed to update storage version":                {},
	"rejecting promote learner: learner is not ready": {},
	"bootstrap failed":                                {},
	"Validation on configuration change failed":       {},
}

// slogCore is a zapcore.Core over a slog.Handler.
type slogCore struct{ handler slog.Handler }

func slogLevel(l zapcore.Level) slog.Level {
	switch {
	case l >= zapcore.DPanicLevel:
		return slog.LevelError
	case l == zapcore.ErrorLevel:
		return slog.LevelWarn
	case l == zapcore.WarnLevel:
		return slog.LevelInfo
	default:
		return slog.LevelDebug
	}
}

// Enabled implements zapcore.Core.
func (c *slogCore) Enabled(l zapcore.Level) bool {
	return c.handler.Enabled(context.Background(), slogLevel(l))
}

// With implements zapcore.Core.
func (c *slogCore) With(fields []zapcore.Field) zapcore.Core {
	return &slogCore{handler: c.handler.WithAttrs(attrs(fields))}
}

// Check implements zapcore.Core.
func (c *slogCore) Check(e zapcore.Entry, ce *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if c.Enabled(e.Level) {
		return ce.AddCore(e, c)
	}
	return ce
}

// Write implements zapcore.Core.
func (c *slogCore) Write(e zapcore.Entry, fields []zapcore.Field) error {
	level := slogLevel(e.Level)
	if _, ok := ordinary[e.Message]; ok {
		level = slog.LevelDebug
	}
	if !c.handler.Enabled(context.Background(), level) {
		return nil
	}
	r := slog.NewRecord(e.Time, level, e.Message, 0)
	r.AddAttrs(attrs(fields)...)
	return c.handler.Handle(context.Background(), r)
}

// Sync implements zapcore.Core.
func (c *slogCore) Sync() error { return nil }

// wholeRequests are the fields in which etcd prints a request with its values. Among those are the
// cluster's secret and the users' keys, which belong in no log.
var wholeRequests = map[string]bool{"raftReq": true, "raft-request": true}

func attrs(fields []zapcore.Field) []slog.Attr {
	m := zapcore.NewMapObjectEncoder()
	out := make([]slog.Attr, 0, len(fields))
	for i := range fields {
		if wholeRequests[fields[i].Key] {
			continue
		}

		fields[i].AddTo(m)
		if v, ok := m.Fields[fields[i].Key]; ok {
			out = append(out, slog.Any(fields[i].Key, v))
		}
	}
	return out
}
