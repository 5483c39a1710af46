package wal

import "errors"

// committer turns appends into groups: it checks them (check.go), takes as many as can share
// a group, and answers them. Of recycling it knows only how to ask for room. Its rules:
//
//   - Each append is answered exactly once, those of a shard in order.
//   - Between groups batch is empty, and no shard is marked as inGroup.
type committer struct {
	*core
	makeRoom func(need int64, data bool) error // the recycler's

	batch   []*Append // that the group is built of
	planned plan
}

// plan adds up what the group being built will need.
type plan struct {
	size int64 // of its records
	meta int64 // of that in the group's scratch buffer
	data int64 // bytes of entries with payload
	live int64 // live bytes in the log before it
}

// commitSome commits a group from the front of appends, or refuses the first
// append, and returns how many appends were answered.
func (c *committer) commitSome(appends []*Append) (int, error) {
	if err := c.usable(); err != nil {
		answer(appends, err)
		return len(appends), err
	}
	n, room, err := c.fill(appends)
	if n == 0 && err == nil {
		// The first append does not fit into the active file.
		if err = c.makeRoom(room, hasData(appends[0])); err == nil {
			return 0, nil
		}
	}
	if n == 0 {
		if a := appends[0]; errors.Is(err, ErrFull) && !a.Staged {
			c.refuse(a.Shard, a.Generation)
		}
		answer(appends[:1], err)
		return 1, err
	}
	err = nil
	if len(c.batch) > 0 {
		err = c.writeBatch()
	}
	c.endBatch()
	return n, err
}

// fill takes appends from the front into the batch as long as they can share a
// group, and returns how many it took or answered. When it is none, err says why
// the first was refused, or room what it needs.
func (c *committer) fill(appends []*Append) (n int, room int64, err error) {
	c.planned = plan{live: c.liveBytes()}
	c.batch = c.batch[:0]
	available := int64(0)
	if c.active != nil {
		available = c.active.room() - groupOverhead
	}
	for _, s := range c.lazy {
		c.planned.size += s.hardSize()
		c.planned.meta += s.hardSize()
	}
	for i, a := range appends {
		s := c.shard(a.Shard)
		barrier := a.Snapshot != nil || a.Staged || a.Remove
		if s.inGroup && (barrier || s.barrier) {
			return i, 0, nil
		}
		if !s.inGroup {
			s.plannedLast, s.plannedHard = s.lastIndex(), s.hard
		}
		if len(c.batch) > 0 && c.planned.size+s.hardSize() > available {
			return i, 0, nil // no room even for a hard state that rides along
		}
		if err := s.checkGeneration(a); err != nil {
			return i, 0, err
		}
		if !s.inGroup && c.takeLazily(s, a) {
			continue
		}
		p, err := c.check(s, a)
		if err != nil {
			return i, 0, err
		}
		if p.size == 0 && !s.inGroup { // no record; a staged one drops what a stream has brought
			if a.Staged {
				c.dropStaged(s)
			}
			answer(appends[i:i+1], nil)
			continue
		}
		if c.planned.size+p.size > available {
			return i, c.planned.size + p.size + groupOverhead, nil
		}
		c.planned.size += p.size
		c.planned.meta += p.meta
		c.planned.data += p.data
		c.take(s, a, barrier)
	}
	return len(appends), 0, nil
}

// take puts a checked append into the batch.
func (c *committer) take(s *shardState, a *Append, barrier bool) {
	c.batch = append(c.batch, a)
	s.inGroup, s.barrier = true, barrier
	if n := len(a.Entries); n > 0 && !a.Staged {
		s.plannedLast = a.Entries[n-1].Index
	}
	if a.Hard != nil {
		s.plannedHard = *a.Hard
	}
}

// takeLazily answers an append that needs no sync and has none to wait for: what
// it says is written with the next group.
func (c *committer) takeLazily(s *shardState, a *Append) bool {
	if !a.NoSync || len(a.Entries) > 0 || a.Snapshot != nil || a.Staged || a.Remove {
		return false
	}
	if h := a.Hard; h != nil {
		if h.Term != s.hard.Term || h.Vote != s.hard.Vote || h.Commit > s.lastIndex() {
			return false
		}
		if h.Commit > s.hard.Commit {
			c.mu.Lock()
			s.hard.Commit = h.Commit
			c.mu.Unlock()
			if !s.lazyHard {
				s.lazyHard = true
				c.lazy = append(c.lazy, s)
				c.planned.size += s.hardSize()
				c.planned.meta += s.hardSize()
			}
		}
	}
	if a.Done != nil {
		a.Done(nil)
	}
	return true
}

// shard returns a shard's state, made if need be.
func (c *committer) shard(id ShardID) *shardState {
	if s := c.shards[id]; s != nil {
		return s
	}
	s := newShardState(id, false)
	c.mu.Lock()
	c.addShard(s)
	c.mu.Unlock()
	return s
}

// writeBatch writes the batch as one group and answers its appends.
func (c *committer) writeBatch() error {
	c.begin(c.planned.meta)
	c.addLazy()
	for _, a := range c.batch {
		c.g.encode(c.shards[a.Shard], a)
	}
	c.stats.appends.Add(int64(len(c.batch)))
	c.stats.taken.Add(c.planned.size)
	err := c.write(0)
	answer(c.batch, err)
	return err
}

// endBatch forgets the batch and the marks it left.
func (c *committer) endBatch() {
	for i, a := range c.batch {
		if s := c.shards[a.Shard]; s != nil {
			s.inGroup, s.barrier = false, false
		}
		c.batch[i] = nil
	}
	c.batch = c.batch[:0]
}

func answer(appends []*Append, err error) {
	for _, a := range appends {
		if a.Done != nil {
			a.Done(err)
		}
	}
}
