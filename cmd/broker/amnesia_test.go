package broker

import (
	"bytes"
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
)

// refusing is a metadata store that is away for some writes.
type refusing struct {
	metadata.Store
	refuses func(metadata.Write) bool
}

func (s refusing) Commit(ctx context.Context, txn metadata.Txn) (int64, error) {
	if slices.ContainsFunc(txn.Writes, s.refuses) {
		return 0, metadata.ErrUnavailable
	}
	return s.Store.Commit(ctx, txn)
}

// restart starts brokers again, as whichever replica their directories make them.
func (w *ward) restart(which ...int) {
	w.Helper()
	for _, i := range which {
		b, err := restart(w.T, w.brokers[i])
		w.must(err)
		w.brokers[i] = b
	}
}

// loseLog starts a stopped broker without its log, and demands that it is another replica then.
func (w *ward) loseLog(i int) {
	w.Helper()
	was := w.brokers[i]
	remove(w.T, filepath.Join(was.cfg.DataDir, walDir))
	if w.restart(i); w.brokers[i].replica == was.replica {
		w.Fatalf("replica %s goes on without its log", was.replica)
	}
}

// Nothing in the metadata says that the shards were ever led. Who has lost its log must still make
// no majority with a broker that has missed a record.
func TestLogIsLostBeforeAnyHint(t *testing.T) {
	w := newWardOn(t, refusing{metadatamemory.New(), func(w metadata.Write) bool { return strings.HasPrefix(w.Key, "hints/") }}, 3)
	w.stop(1)
	w.write(1)
	w.stop(0, 2)
	w.restart(1)
	w.loseLog(2)
	w.restart(0)
	w.read()
}

// Raft has made it a voter, and the shard's row does not say so yet.
func TestLogIsLostWhileJoining(t *testing.T) {
	var armed, voter atomic.Bool
	w := newWardOn(t, refusing{metadatamemory.New(), func(w metadata.Write) bool {
		endsPlan := armed.Load() && strings.HasPrefix(w.Key, "shards/") && !bytes.Contains(w.Value, []byte("replacing"))
		voter.CompareAndSwap(false, endsPlan)
		return endsPlan
	}}, 3)
	w.stop(2)
	armed.Store(true)
	w.loseLog(2)
	until(t, func() error {
		if !voter.Load() {
			return errors.New("no replacement has come to its end")
		}
		return nil
	})
	w.stop(2)
	w.loseLog(2)
	armed.Store(false)
	until(t, w.brokers[2].Ready)
	w.read()
}

func TestNoVolumeWasMounted(t *testing.T) {
	w := newWard(t, 3)
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	swap := func() {
		w.stop(0, 1, 2)
		for i, b := range w.brokers {
			b.cfg.DataDir, dirs[i] = dirs[i], b.cfg.DataDir
		}
		w.restart(0, 1, 2)
	}
	swap()
	until(t, func() error { return says(w.brokers[0].Ready(), "data director") })
	swap()
	for _, b := range w.brokers {
		until(t, b.Ready)
	}
	w.read()
}
