package embedded

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// divergedDir keeps etcd's data of the last history that the cluster did not continue.
const divergedDir = "member.diverged"

// ErrDiverged is given to Config.GaveUp for a serving member whose committed entries differ from the
// leader's. The next start joins as a new member.
var ErrDiverged = errors.New("it has committed entries that the other members lack, since those went on from older copies of data.dir")

// rejectedAppend matches Raft's debug line about entries that do not continue the log. It captures the
// member's own term at the preceding index, which is 0 where it has no entry, and that index.
var rejectedAppend = regexp.MustCompile(`^\w+ \[logterm: (\d+), index: (\d+)\] rejected MsgApp `)

// divergence notices that the leader has another entry at an index that this member has committed.
// Raft assumes that this never happens: the member rejects the leader's entries for ever, and only a
// debug line shows it. So divergence is a zapcore.Core that reads those lines and writes nothing.
type divergence struct {
	etcd atomic.Pointer[embed.Etcd] // nil until it has started
	// found is closed at the first proof.
	found chan struct{}
	once  sync.Once
}

// watchDivergence reads the log of the etcd that will be started with ec.
func (c *Config) watchDivergence(ec *embed.Config) *divergence {
	d := &divergence{found: make(chan struct{})}
	tee := zap.WrapCore(func(log zapcore.Core) zapcore.Core { return zapcore.NewTee(log, d) })
	ec.ZapLoggerBuilder = embed.NewZapLoggerBuilder(newZap(c.Logger, c.GaveUp).WithOptions(tee))
	return d
}

// Check implements zapcore.Core. Raft's goroutine waits meanwhile, so nothing is committed between the
// rejection and the comparison.
func (d *divergence) Check(line zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	e := d.etcd.Load()
	match := rejectedAppend.FindStringSubmatch(line.Message)
	if e == nil || match == nil {
		return checked
	}

	term, index := match[1], match[2]
	if term != "0" && index == strconv.FormatUint(e.Server.CommittedIndex(), 10) {
		d.once.Do(func() { close(d.found) })
	}
	return checked
}

// Enabled implements zapcore.Core.
func (d *divergence) Enabled(level zapcore.Level) bool { return level == zapcore.DebugLevel }

// With implements zapcore.Core.
func (d *divergence) With([]zapcore.Field) zapcore.Core { return d }

// Write implements zapcore.Core.
func (d *divergence) Write(zapcore.Entry, []zapcore.Field) error { return nil }

// Sync implements zapcore.Core.
func (d *divergence) Sync() error { return nil }

// setAside moves the data of a diverged member that has stopped out of the way, so that it joins as
// a new one. They are kept, since no other member has their last changes.
func (m *memory) setAside(log *slog.Logger) error {
	kept := filepath.Join(m.dir, divergedDir)
	if err := os.RemoveAll(kept); err != nil {
		return fmt.Errorf("etcd: %w", err)
	}
	if err := os.Rename(filepath.Join(m.dir, dataDir), kept); err != nil {
		return fmt.Errorf("etcd: %w", err)
	}
	if err := m.forget(); err != nil {
		return fmt.Errorf("etcd: %w", err)
	}

	log.Error("etcd: this member rejoins as a new one. Check the latest changes of topics, users and settings, and repeat those that are missing",
		"cause", ErrDiverged, "former_data", kept)
	return nil
}
