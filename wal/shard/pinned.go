package shard

import (
	"context"
	"fmt"
	"time"
)

// PinnedSnapshot is a replica's newest snapshot file, which stays until Release.
type PinnedSnapshot struct {
	// File is its name in the log's directory; shard.OpenSnapshot reads it.
	File        string
	Index, Term uint64
	release     func()
}

// Release gives the file back; call it once.
func (p *PinnedSnapshot) Release() { p.release() }

// Pinned describes a snapshot file that somebody else keeps; Release does nothing.
func Pinned(file string, index, term uint64) *PinnedSnapshot {
	return &PinnedSnapshot{File: file, Index: index, Term: term, release: func() {}}
}

// pinEvery is the pause between looks at whether a snapshot is written.
const pinEvery = 10 * time.Millisecond

// PinSnapshot asks for a snapshot of all that is applied now, waits until it
// is written and all of it acknowledged, and keeps its file, which it has found sound.
func (r *Runner) PinSnapshot(ctx context.Context) (*PinnedSnapshot, error) {
	return pinSnapshot(ctx, r, true)
}

// Lend is PinSnapshot for another replica (Borrow), to which committed is enough: there may
// be no leader to acknowledge anything.
func (r *Runner) Lend(ctx context.Context) (*PinnedSnapshot, error) {
	return pinSnapshot(ctx, r, false)
}

func pinSnapshot(ctx context.Context, r *Runner, acknowledged bool) (*PinnedSnapshot, error) {
	tick := time.NewTicker(pinEvery)
	defer tick.Stop()
	wanted := uint64(0)
	for {
		p, err := ask(ctx, r, func() *PinnedSnapshot {
			c := r.core
			if wanted == 0 {
				wanted = c.at.applied
			}
			files, newest := &c.snapshots.files, c.st.snap
			if c.at.failed != nil || c.at.stateless || c.snapshots.damaged || files.current == "" || newest.GetIndex() < wanted {
				c.RequestSnapshot()
				return nil
			}
			if acknowledged && newest.GetIndex() > c.at.hw {
				return nil // a survivor may lack what is not acknowledged
			}
			file := files.current
			files.pin(file)
			return &PinnedSnapshot{
				File: file, Index: newest.GetIndex(), Term: newest.GetTerm(), release: func() { files.unpin(file) },
			}
		})
		if err != nil {
			return nil, err
		}
		if p != nil {
			if _, _, err = VerifySnapshot(r.c.FS, r.c.Dir, p.File); !Damaged(err) {
				return p, nil
			}
			r.SnapshotDamaged(ctx, p.File, err)
			p.Release()
		}
		select {
		case <-tick.C:
		case <-r.done:
			return nil, ErrStopped
		case <-ctx.Done():
			return nil, fmt.Errorf("shard %d: waiting for a snapshot of index %d: %w", r.c.Core.Shard, wanted, context.Cause(ctx))
		}
	}
}
