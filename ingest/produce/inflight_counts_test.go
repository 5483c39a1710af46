package produce

import (
	"testing"

	"thermocline/ingest/partition"
)

// addBatch counts a proposal of one batch, and tells whether that was marked as following another.
func (f *inFlight) addBatch(index int32, producer int64) (p *proposal, follows bool) {
	command := &partition.Produce{Key: partition.Key{Partition: index}}
	p = &proposal{req: &request{}, results: []int{0}}
	p.req.results.all = []result{newResult(sequence{producerKey: producerKey{partition: index, producer: producer}})}
	p.Commands = []any{command}

	f.add(p)
	return p, command.Follows
}

func TestABatchFollowsWhileAnyEarlierOneIsInFlight(t *testing.T) {
	var f inFlight
	first, _ := f.addBatch(0, 9)
	second, _ := f.addBatch(0, 9)
	f.remove(first)

	third, follows := f.addBatch(0, 9)
	if !follows {
		t.Error("the third batch does not follow, though the second has no outcome yet")
	}

	f.remove(second)
	f.remove(third)
	if len(f.counts) != 0 {
		t.Errorf("expected no counts once all have their outcomes, found %v", f.counts)
	}
}

// A partition that has forgotten a producer would refuse it for as long as it is busy in another.
func TestABatchFollowsOnlyItsProducerInItsPartition(t *testing.T) {
	var f inFlight
	f.addBatch(0, 9)

	if _, follows := f.addBatch(1, 9); follows {
		t.Error("a batch follows one for another partition")
	}
	if _, follows := f.addBatch(0, 10); follows {
		t.Error("a batch follows one of another producer")
	}
}
