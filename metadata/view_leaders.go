package metadata

import "maps"

// NoteLeaders takes what leaders say of themselves during an outage of the store. Each counts
// until the store has its term, or has been healthy for LapseGrace.
func (v *View) NoteLeaders(hints []LeaderHint) {
	v.mu.Lock()
	defer v.mu.Unlock()

	changed := false
	for _, hint := range hints {
		heard := v.rows.heard[hint.Shard]
		if hint.Term > v.rows.hints[hint.Shard].Term && hint.Term >= heard.Term && !hint.Equal(heard) {
			v.rows.heard[hint.Shard] = hint
			v.rows.doubt[hint.Broker] = struct{}{} // It may have lost its lease before the outage.
			changed = true
		}
	}

	if changed {
		v.finish(&batch{revision: v.revision, cluster: true})
	}
}

// newestHints has the leader of the highest term for each shard.
func (s *smallRows) newestHints() map[ShardID]LeaderHint {
	hints := maps.Clone(s.hints)
	for id, heard := range s.heard {
		if heard.Term > hints[id].Term {
			hints[id] = heard
		}
	}
	return hints
}

// StoredLeader is the hint that the store has, whatever was heard since.
func (v *View) StoredLeader(id ShardID) LeaderHint {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.rows.hints[id]
}
