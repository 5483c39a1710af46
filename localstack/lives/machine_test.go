package lives

import (
	"context"
	"slices"
	"sync"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

const logDir = "wal"

// machine is what a broker keeps: its log files, and its member of the embedded etcd.
type machine struct {
	disk *vfs.Mem
	etcd *etcd
	// copied is when it was copied from the machine that runs.
	copied time.Time
}

func (l *life) newMachine() *machine {
	m := &machine{disk: vfs.NewMem(l.seed), etcd: &etcd{Store: memory.New()}}
	l.must(m.disk.MkdirAll(logDir))
	return m
}

// clone is the machine as a snapshot of it, or a power cut, leaves it.
func (l *life) clone(m *machine) *machine {
	c := &machine{disk: m.disk.Crash(l.seed), etcd: &etcd{Store: memory.New()}, copied: time.Now()}
	for _, txn := range slices.Clone(m.etcd.committed) {
		_, err := c.etcd.Commit(l.ctx, txn)
		l.must(err)
	}
	return c
}

// etcd is a metadata store that can be copied with its revisions, and whose view never lags:
// otherwise the scheduler would decide what happens next.
type etcd struct {
	metadata.Store
	mu        sync.Mutex
	committed []metadata.Txn
	view      *metadata.View // nil while no broker runs
}

// Commit implements metadata.Store.
func (e *etcd) Commit(ctx context.Context, txn metadata.Txn) (int64, error) {
	e.mu.Lock()
	revision, err := e.Store.Commit(ctx, txn)
	if err == nil {
		e.committed = append(e.committed, txn)
	}
	e.mu.Unlock()
	if err == nil && e.view != nil {
		err = e.view.Wait(ctx, revision)
	}
	return revision, err
}

// opened is a machine's log and metadata while a broker or a tool uses them.
type opened struct {
	*machine
	log       *directLog
	recovered map[wal.ShardID]*wal.RecoveredShard
	view      *metadata.View
}

func (l *life) open(m *machine) *opened {
	log, recovered, err := wal.Open(m.disk, logDir, wal.Options{FileBytes: 256 << 10, MaxBytes: 64 << 20})
	l.must(err)
	m.etcd.view, err = metadata.OpenView(l.ctx, m.etcd, metadata.ViewOptions{ProbeEvery: time.Hour})
	l.must(err)
	return &opened{m, &directLog{Log: log}, recovered, m.etcd.view}
}

func (o *opened) close() error {
	o.view.Close()
	o.etcd.view = nil
	return o.log.Close()
}

// remains are what the log had of a shard when it was opened.
func (o *opened) remains(id wal.ShardID) *shard.Remains {
	return &shard.Remains{
		Shard: id, RecoveredShard: *o.recovered[id], FS: o.disk, Dir: logDir,
		ReadPayload: func(index, term uint64) ([]byte, error) { return o.log.payload(id, index, term) },
	}
}

// directLog is a shard.Log without a goroutine.
type directLog struct {
	*wal.Log
	mu sync.Mutex
}

// Submit implements shard.Log.
func (d *directLog) Submit(a *wal.Append) {
	d.mu.Lock()
	defer d.mu.Unlock()
	_ = d.Commit([]*wal.Append{a}) // a.Done gets the error
}

func (d *directLog) payload(id wal.ShardID, index, term uint64) ([]byte, error) {
	return d.ReadPayload(id, index, term, func(n int) []byte { return make([]byte, n) })
}
