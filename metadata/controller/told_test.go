package controller

import "testing"

func (g *growing) carryOut(relocations []Relocation) {
	for _, r := range relocations {
		r.Topic.Shards[r.Partition] = r.To
	}
}

// A controller may end after it has written the topics' rows, and before it has noted that it is done.
// The next one finds the partitions moved, and the loads as they were told before.
func TestTheNextControllerTakesNoMoveBack(t *testing.T) {
	g := newGrowing(t, 1, 3, 1, 96, evenLoad)
	_, g.shards = Plan(g.cluster(6), evenGoal)
	loads := g.told()
	g.carryOut(spreadByLoad(g.shards, g.topics, loads))
	before := g.capacity()

	again := spreadByLoad(g.shards, g.topics, loads)
	back := 0
	for _, r := range again {
		if r.To <= 6 {
			back++
		}
	}
	g.carryOut(again)

	if back > 0 || g.capacity() < before {
		t.Errorf("%d partitions move again, %d of them to the first shards: the brokers can use %.2f of their links, after %.2f", len(again), back, g.capacity(), before)
	}
}

// Leaders tell their loads when shards are added, but partitions are spread only once all have
// told. The moves of the growth before go on meanwhile.
func TestAPartitionKeepsItsLoadWhenItMoves(t *testing.T) {
	for seed := range uint64(20) {
		g := newGrowing(t, seed, 3, 1, 96, skewedLoad)
		_, g.shards = Plan(g.cluster(4), evenGoal)
		underWay := spreadByLoad(g.shards, g.topics, g.told())

		_, g.shards = Plan(g.cluster(5), evenGoal)
		loads := g.told()
		g.carryOut(underWay)
		g.carryOut(spreadByLoad(g.shards, g.topics, loads))

		if g.capacity() < 0.8 {
			t.Errorf("seed %d: 5 brokers can use %.2f of their links", seed, g.capacity())
		}
	}
}
