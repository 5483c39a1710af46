package restore

import (
	"errors"
	"maps"

	"thermocline/ingest/group"
	"thermocline/ingest/partition"
)

// A job writes again what it has written in transactions that do not return. Say that those began at offset 100 of its
// output, and that a second job has processed that up to 150. The second would get these 50 records once more, and
// double their results. So its group goes back as well, to offset 100 or before.

// errNoCommonState means that this has not ended at any checkpoint. Two jobs that answer each other take each
// other back if their shards' snapshots alternate. Then nothing is gained, and the plan is made again without it.
var errNoCommonState = errors.New("exactly-once jobs have read each other's output, and no checkpoint has a state that fits all of them")

// namedPartition is a partition as groups know it.
type namedPartition struct {
	topic     string
	partition int32
}

// rewrites has, for each partition that jobs have written lately, the offset from which each of their producers writes again.
type rewrites map[namedPartition]map[int64]int64

func rewritesOf(p *Plan, h *halves) rewrites {
	if len(h.ends) == 0 {
		return nil
	}

	views := maps.Collect(servedPartitions(p))
	all := rewrites{}

	for _, e := range h.ends {
		v, served := views[e.key]
		if !served || e.Groups == 0 {
			continue
		}

		output := namedPartition{v.Topic, e.key.Partition}
		if all[output] == nil {
			all[output] = map[int64]int64{}
		}

		from, known := all[output][e.ProducerID]
		if !known {
			from = finishedEnd(&v)
		}
		if !h.returns(name{e.ProducerID, e.Number}) {
			from = min(from, e.FirstOffset)
		}
		all[output][e.ProducerID] = from
	}
	return all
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

// hasProcessed tells whether a job in the slot may have results of records that will come again.
//
// A slot does not say which of its groups commit in transactions. So what its own jobs write does not count: they go back
// together anyway, and a group that reads their open transactions would be ahead in every checkpoint.
func (s *slotTells) hasProcessed(rewritten rewrites) bool {
	own := map[int64]bool{}
	for producer := range s.ended {
		own[producer] = true
	}
	for n := range s.pending {
		own[n.producer] = true
	}
	if len(own) == 0 {
		return false
	}

	for input, offset := range s.read {
		for producer, from := range rewritten[input] {
			if offset > from && !own[producer] {
				return true
			}
		}
	}
	return false
}
