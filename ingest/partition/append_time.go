package partition

import "thermocline/wal/batch"

// This file has the times of batches with LogAppendTime. They get one when they are validated, which may be long before their turn.

// orderAppendTime gives a batch the present time if it has waited for its turn, and later ones have passed it.
// It returns the batch's time.
func (p *part) orderAppendTime(b batch.Batch, now int64) int64 {
	if b.MaxTimestamp() < min(p.appendTime, now) {
		b.SetAppendTime(now)
	}

	p.appendTime = b.MaxTimestamp()
	return p.appendTime
}

// appendTimeOf returns the time of a producer's batch at an offset. Once that is uploaded, only
// the time of the producer's newest entry is known here.
func (a *applied) appendTimeOf(p *part, base, producerID int64) int64 {
	t := &p.state.tail
	if i := t.findOffset(base); i < t.rows && t.at(i).First == base {
		return t.at(i).MaxTimestamp
	}
	return a.clock.shown(p.producer(producerID).lastTime)
}

// repeatsAt gives a duplicate the time of its original, for its response.
func (c *Produce) repeatsAt(unixMilli int64) {
	if c.Batch.TimestampType() == batch.LogAppendTime && unixMilli > 0 {
		c.Info.MaxTimestamp = unixMilli
	}
}
