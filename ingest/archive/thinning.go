package archive

import (
	"context"
	"maps"

	"thermocline/metadata"
	"thermocline/tiering/object"
)

// sparedMax bounds the checkpoints that a Thinning spares, for a cluster that makes short-lived topics all day.
const sparedMax = 1000

// Thinning spares the checkpoints that are the only way to a deleted topic. Its zero value is ready.
//
// Say a topic exists from 10:05 to 10:15. A day later, thinning would leave only the checkpoints of 9:30 and 11:00,
// and neither has it. So one checkpoint between them stays.
type Thinning struct {
	spared map[uint64]bool
}

// Spares tells whether a checkpoint has a topic that neither of its neighbours has. While the store does not tell, it does too.
func (t *Thinning) Spares(ctx context.Context, store object.Store, cluster string, before, number, after uint64) bool {
	if t.spared[number] || len(t.spared) >= sparedMax {
		return t.spared[number]
	}

	alone, err := topicIDsIn(ctx, store, cluster, number)
	for _, neighbour := range []uint64{after, before} {
		if err != nil || len(alone) == 0 {
			break
		}

		var beside map[metadata.TopicID]bool
		beside, err = topicIDsIn(ctx, store, cluster, neighbour)
		maps.DeleteFunc(alone, func(id metadata.TopicID, _ bool) bool { return beside[id] })
	}

	if err != nil || len(alone) == 0 {
		return err != nil
	}

	if t.spared == nil {
		t.spared = map[uint64]bool{}
	}
	t.spared[number] = true
	return true
}

// Forget makes room for others once the checkpoints before a number have expired.
func (t *Thinning) Forget(oldest uint64) {
	maps.DeleteFunc(t.spared, func(number uint64, _ bool) bool { return number < oldest })
}

// topicIDsIn returns none for a checkpoint that tells nothing.
func topicIDsIn(ctx context.Context, store object.Store, cluster string, number uint64) (map[metadata.TopicID]bool, error) {
	cut, err := ReadCut(ctx, store, cluster, number)
	if tellsNothing(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	topics, err := metadata.CutTopics(Rows(cut))
	ids := map[metadata.TopicID]bool{}
	for _, t := range topics {
		ids[t.ID] = true
	}
	return ids, err
}
