package restore

import (
	"fmt"
	"math"

	"thermocline/metadata"
)

// A leader epoch is the partition's epoch base plus its shard's term. It must not fall: Java's clients ignore
// a leader with a lower one, and their consumers then stand still without an error.

// termReachedByMoves returns the term that all shards begin above, by leap.
//
// A move never lowers the base, so the epoch rises with the target's term. Say a promotion has given shard 1 the term
// 5,000,000, and the added shard 3 has 2. A move from 3 to 1 then adds five million, and the store may not know of
// that move. So the highest term counts for all. Of a past moment, the newest checkpoint tells of further moves.
func termReachedByMoves(p *Plan, recorded map[metadata.ShardID]uint64, leap uint64) (uint64, error) {
	var reached uint64
	terms := map[metadata.ShardID]uint64{}
	for _, s := range p.Shards {
		id := metadata.ShardID(s.ID)
		named, _ := p.newest.Snapshot(s.ID)
		terms[id] = max(s.State.Status().Term, named.Term, recorded[id])
		reached = max(reached, terms[id])
	}

	then, err := metadata.CutTopics(cutRows(p.Cut))
	if err != nil {
		return 0, err
	}
	now, err := metadata.CutTopics(cutRows(p.newest))
	if err != nil {
		return 0, err
	}

	byID := map[metadata.TopicID]*metadata.Topic{}
	for _, t := range then {
		byID[t.ID] = t
	}
	for _, t := range now {
		for n, base := range t.Bases {
			if was := byID[t.ID]; was != nil && base > was.EpochBase(n) {
				reached = max(reached, uint64(base-was.EpochBase(n))+terms[t.ShardOf(n)])
			}
		}
	}
	return reached, checkEpochsFit(then, terms, reached+leap)
}

// checkEpochsFit refuses a new term that uses up a partition's leader epochs. It passes over one that has none left
// already, since the restore does that no harm.
func checkEpochsFit(topics []*metadata.Topic, terms map[metadata.ShardID]uint64, newTerm uint64) error {
	for _, t := range topics {
		for n, id := range t.Shards {
			base := uint64(t.EpochBase(int32(n)))
			if base+terms[id] < math.MaxInt32 && base+newTerm >= math.MaxInt32 {
				return fmt.Errorf("%s/%d has no leader epochs left for another restore or promotion: expected one below %d, found %d. "+
					"If the cluster runs, copy the topic to a new one, and delete it. Otherwise `thermocline replay` exports the records",
					t.Name, n, math.MaxInt32, base+newTerm)
			}
		}
	}
	return nil
}
