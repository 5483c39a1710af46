package restore

import (
	"maps"

	"thermocline/ingest/group"
	"thermocline/ingest/partition"
)

// A job writes again what it has written in transactions that do not return. Say that those began at offset 100 of its
// output, and that a second job has processed that up to 150. The second would get these 50 records once more, and
// double their results. So its group goes back as well, to offset 100 or before.

// namedPartition is a partition as groups know it.
type namedPartition struct {
	topic     string
	partition int32
}

// rewrittenFrom returns, for each partition that jobs have written lately, the offset from which they write again.
func rewrittenFrom(p *Plan, h *halves) map[namedPartition]int64 {
	if len(h.ends) == 0 {
		return nil
	}

	views := maps.Collect(servedPartitions(p))
	from := map[namedPartition]int64{}

	for _, e := range h.ends {
		v, served := views[e.key]
		if !served || e.Groups == 0 {
			continue
		}

		output := namedPartition{v.Topic, e.key.Partition}
		if _, known := from[output]; !known {
			from[output] = finishedEnd(&v)
		}
		if !h.returns(name{e.ProducerID, e.Number}) {
			from[output] = min(from[output], e.FirstOffset)
		}
	}
	return from
}

// finishedEnd is the end of a revived partition, or where the first transaction begins whose marker is lost.
func finishedEnd(v *partition.View) int64 {
	end := v.LogEnd
	for _, t := range v.Aborted(v.LogEnd-1, v.LogEnd) {
		end = min(end, t.FirstOffset)
	}
	return end
}

// noteRead takes a slot's record, if that is a committed or a pending offset.
func (s *slotTells) noteRead(key string, value []byte) {
	beforeAny := func(string, int32) (int64, bool) { return 0, true }

	if _, offset := group.CutBack(key, value, beforeAny); offset != nil {
		input := namedPartition{offset.Topic, offset.Partition}
		s.read[input] = max(s.read[input], offset.From)
	}
}

// hasProcessed tells whether a job in the slot may have results of records that will come again. A slot
// does not say which of its groups commit in transactions.
func (s *slotTells) hasProcessed(rewritten map[namedPartition]int64) bool {
	if len(s.ended)+len(s.pending) == 0 {
		return false
	}

	for input, offset := range s.read {
		if from, isOutput := rewritten[input]; isOutput && offset > from {
			return true
		}
	}
	return false
}
