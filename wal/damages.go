package wal

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
)

// Damage names an entry that the log needs, and whose payload it has lost. Index, term
// and descriptor are there as ever; Mend brings the payload back.
type Damage struct {
	Shard       ShardID
	Index, Term uint64
	// File is the base name of the log file, Offset where the entry's record begins.
	File   string
	Offset int64
}

// String names the entry and its place.
func (d Damage) String() string {
	return fmt.Sprintf("shard %d, index %d, term %d (%s at offset %d)", d.Shard, d.Index, d.Term, d.File, d.Offset)
}

// damages are the records whose payloads recovery, a read or recycling has found
// wrong. One counts for as long as its entry lives in that place: so nothing has to
// tell of trims, new suffixes and copies. Any goroutine may note one.
type damages struct {
	mu    sync.Mutex // taken after the core's
	known map[Damage]bool
	found chan struct{} // has room for one

	righted, mended atomic.Int64
}

func (d *damages) note(id ShardID, index, term uint64, f *logFile, off int64) {
	is := Damage{Shard: id, Index: index, Term: term, File: f.name, Offset: off}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.known[is] {
		return
	}
	d.known[is] = true
	select {
	case d.found <- struct{}{}:
	default:
	}
}

// noteRecord notes a record if it says that it lacks its payload.
func (d *damages) noteRecord(r *record, f *logFile, off int64) {
	if r.flags&flagDamaged != 0 {
		d.note(r.shard, r.index, r.term, f, off)
	}
}

// live is the slot of an entry of that term that is not trimmed, or nil.
func (t *shardTable) live(id ShardID, index, term uint64) *slot {
	if s := t.shards[id]; s != nil && index > s.ptr.Trimmed {
		if at := s.log.get(index); at != nil && at.term == term {
			return at
		}
	}
	return nil
}

// Damaged lists the entries whose payloads are known to be lost, by shard and index.
// It may be called from any goroutine.
func (c *core) Damaged() []Damage {
	var list []Damage
	c.mu.RLock()
	c.damages.mu.Lock()
	for d := range c.damages.known {
		if at := c.live(d.Shard, d.Index, d.Term); at != nil && at.file.name == d.File && int64(at.off) == d.Offset {
			list = append(list, d)
		} else {
			delete(c.damages.known, d)
		}
	}
	c.damages.mu.Unlock()
	c.mu.RUnlock()
	slices.SortFunc(list, func(a, b Damage) int { return cmp.Or(cmp.Compare(a.Shard, b.Shard), cmp.Compare(a.Index, b.Index)) })
	return list
}

// LastDamaged is the highest index that a list of Damaged has of a shard, or 0.
func LastDamaged(list []Damage, id ShardID) (index uint64) {
	for _, d := range list {
		if d.Shard == id {
			index = d.Index
		}
	}
	return index
}

// Mend writes an entry anew with its payload, durably, as recycling would. A payload
// that has not the entry's length and checksum is ErrInvalid; an entry that the log
// needs no more is ErrNotFound. A log whose budget is used up takes it all the same:
// nothing more lives afterwards.
func (l *Log) Mend(d Damage, payload []byte) error {
	if err := l.usable(); err != nil {
		return err
	}
	at := l.live(d.Shard, d.Index, d.Term)
	if at == nil {
		return fmt.Errorf("%v: %w", d, ErrNotFound)
	}
	if sum := checksum(payload); len(payload) != int(at.payLen) || sum != at.payCRC {
		return fmt.Errorf("%w: %v: expected %d bytes with checksum %08x, found %d with %08x", ErrInvalid, d, at.payLen, at.payCRC, len(payload), sum)
	}
	if err := l.volume.admit(at.size()); err != nil {
		return err
	}
	if need := groupOverhead + at.size(); l.active == nil || l.active.room() < need {
		if err := l.recycler.makeRoom(need, false); err != nil {
			return err
		}
		at = l.live(d.Shard, d.Index, d.Term) // recycling may have moved it
	}
	r, _, err := l.recycler.emptying.read(at, make([]byte, at.size()))
	if err != nil {
		return l.fail("mending", err)
	}
	r.flags = flagCopy
	l.begin(metaSize(len(r.desc), len(payload)))
	l.g.add(l.shards[d.Shard], r, payload)
	if err := l.write(0); err != nil {
		return err
	}
	l.damages.mended.Add(1)
	return nil
}

// liveAfter names a shard's first entry above index that is not trimmed; next is 0 if
// there is none.
func (t *shardTable) liveAfter(id ShardID, index uint64) (next, term uint64) {
	if s := t.shards[id]; s != nil {
		next = max(index+1, s.ptr.Trimmed+1, s.log.first)
		if at := s.log.get(next); at != nil {
			return next, at.term
		}
	}
	return 0, 0
}
