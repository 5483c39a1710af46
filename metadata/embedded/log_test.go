package embedded

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"syscall"
	"testing"

	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
)

func TestOrdinaryLifeIsNoWarning(t *testing.T) {
	var out bytes.Buffer
	log := newZap(slog.New(slog.NewTextHandler(&out, nil)), nil)
	for message := range ordinary {
		log.Error(message)
	}
	if out.Len() > 0 {
		t.Errorf("expected nothing, found %q", out.String())
	}
	log.Error("disk is full")
	if !strings.Contains(out.String(), "level=WARN") || !strings.Contains(out.String(), "disk is full") {
		t.Errorf("expected a warning, found %q", out.String())
	}
}

// What etcd would end the process for is handed to who runs it, with its cause.
func TestEtcdGivesUp(t *testing.T) {
	gaveUp := make(chan error)
	log := newZap(slog.New(slog.DiscardHandler), func(err error) { gaveUp <- err })
	go log.Fatal("failed to commit tx", zap.Error(syscall.ENOSPC)) // which never returns
	if err := <-gaveUp; !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "failed to commit tx") {
		t.Errorf("found %v", err)
	}

	go log.Panic("failed to save snapshot", zap.Error(syscall.EMFILE))
	if err := <-gaveUp; !errors.Is(err, syscall.EMFILE) {
		t.Errorf("expected a lack of file descriptors, found %v", err)
	}
}

// A member whose data were put back from an older copy hears of entries that it has
// acknowledged and lacks. That is no panic, and is told by name; other panics stay.
func TestAnOlderCopyIsToldOf(t *testing.T) {
	gaveUp := make(chan error)
	log := newZap(slog.New(slog.DiscardHandler), func(err error) { gaveUp <- err })
	member, err := raft.NewRawNode(&raft.Config{
		ID: 1, ElectionTick: 10, HeartbeatTick: 1, MaxInflightMsgs: 1, Storage: raft.NewMemoryStorage(), Logger: etcdserver.NewRaftLoggerZap(log),
	})
	if err != nil {
		t.Fatal(err)
	}
	end := func(step func()) error {
		go func() {
			defer func() { gaveUp <- fmt.Errorf("panic: %v", recover()) }()
			step()
		}()
		return <-gaveUp
	}
	beat := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(1)), Commit: new(uint64(5))}
	if err := end(func() { _ = member.Step(beat) }); !errors.Is(err, ErrRolledBack) {
		t.Errorf("expected ErrRolledBack, found %v", err)
	}
	if err := end(func() { log.Panic("failed to recover") }); err.Error() != "panic: failed to recover" {
		t.Errorf("expected a panic, found %v", err)
	}
}
