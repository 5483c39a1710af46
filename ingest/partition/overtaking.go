package partition

import "errors"

// ErrOvertakes refuses a batch that is ahead of its producer's sequence while an earlier one may be on its way.
// Its producer sends both again.
var ErrOvertakes = errors.New("partition: an earlier batch of the producer has not been written")

// gap is the sequence of a batch that was refused with ErrOvertakes.
type gap struct {
	epoch int16
	first int32
	at    int64 // unix ms
}

// givenUpMilli is the time after which a refused batch counts as given up if a later one comes. Its connection
// holds later batches back for longer, and is then closed. On a new one, a client begins with its oldest batch.
const givenUpMilli = 20_000

// isRealAt tells whether a batch shows that nothing will fill the gap.
func (g gap) isRealAt(found gap) bool {
	givenUp := found.first > g.first && found.at-g.at >= givenUpMilli
	return found.epoch == g.epoch && (found.first == g.first || givenUp)
}

// overtakes tells whether to refuse a batch that leaves a gap behind its producer's last one.
//
// Say that batch 7 is failing at a former leader, and the client sends batch 8 to this one. A partition that does
// not know the producer would write 8, and 7 could never follow. One that knows it would call 8 out of order, after
// which librdkafka writes its batches again under a new epoch.
//
// So a leader that has not written the producer's last batch itself refuses 8 once, with an error that such clients
// retry. They retry in order: if 8 comes again before 7, the gap is real, and Kafka's rules decide.
func (r *proposed) overtakes(p *part, pr *proposal, run *runningProducer, c *Produce) bool {
	if !run.leavesGap(pr.epoch, pr.first) {
		return false
	}
	if c.Follows {
		return run.free
	}
	if !c.Pipelined || p.hasWrittenIn(r.term, pr.producer.id) {
		return false
	}

	found := gap{pr.epoch, pr.first, r.now}
	if refused, known := r.refusedGaps[pr.producer]; known && refused.isRealAt(found) {
		return false
	}

	// A producer that is forgotten here is merely refused once more.
	if r.refusedGaps == nil || len(r.refusedGaps) >= maxDropped {
		r.refusedGaps = map[producerKey]gap{}
	}
	r.refusedGaps[pr.producer] = found
	return true
}

// leavesGap tells whether a sequence is ahead of the producer's next one.
func (g *progress) leavesGap(epoch int16, first int32) bool {
	if epoch != g.epoch {
		return epoch > g.epoch && first != 0
	}
	return first != nextSequence(g.last) && !g.goesBack(first)
}

// hasWrittenIn tells whether the leader of a term has written the producer's newest batch.
func (p *part) hasWrittenIn(term uint64, id int64) bool {
	pr, epochs := p.producer(id), p.state.epochs
	if pr == nil || pr.count == 0 || len(epochs) == 0 {
		return false
	}

	newest := epochs[len(epochs)-1]
	return newest.epoch == p.state.leaderEpoch(term) && pr.batches[pr.count-1].base >= newest.first
}
