package accord

import (
	"context"
	"errors"

	"thermocline/ingest/txn"
	"thermocline/metadata"
)

// search ends transactions in partitions that the view does not place: it may be behind,
// the topic may have been deleted before the view was opened, or the metadata store may
// have been restored from a backup that lacks the topic, whose partitions are there.
// Every shard is asked, and where none has the partition nothing is to be ended.
func (s *errands) search(batch []*errand) {
	missing := map[metadata.TopicID]bool{}
	lost := make([]*errand, 0, len(batch))
	for _, e := range batch {
		one := e.with(nil, nil)
		var known []txn.Partition
		for _, p := range e.partitions {
			if _, asked := missing[p.Topic]; !asked {
				missing[p.Topic] = s.missing(p)
			}
			if missing[p.Topic] {
				one.partitions = append(one.partitions, p)
			} else {
				known = append(known, p)
			}
		}
		if len(known) > 0 {
			s.later(e.with(known, nil))
		}
		if len(one.partitions) > 0 {
			lost = append(lost, one)
		}
	}
	if len(lost) == 0 {
		return
	}
	found := s.everywhere(lost)
	for _, e := range lost {
		n := min(len(e.partitions), len(found))
		s.heard(e, found[:n])
		found = found[n:]
	}
}

// missing tells whether the metadata store has no such topic now.
func (s *errands) missing(p txn.Partition) bool {
	ctx, cancel := context.WithTimeout(s.ctx, answerWait)
	defer cancel()
	row, err := metadata.GetTopic(ctx, s.a.o.Store, p.Name)
	return errors.Is(err, metadata.ErrNotFound) || err == nil && row.ID != p.Topic
}

// everywhere asks all shards: what none has is done. Nil: not all have answered.
func (s *errands) everywhere(lost []*errand) []verdict {
	var found []verdict
	for _, row := range s.a.o.View.Cluster().Shards {
		here := s.ask(row.ID, lost)
		if here == nil {
			return nil
		}
		if found == nil {
			found = here
			continue
		}
		for i, v := range here {
			if v != absent && found[i] != done {
				found[i] = v // one shard at most has it; those that it has left refuse
			}
		}
	}
	for i, v := range found {
		if v == absent {
			found[i] = done
		}
	}
	return found
}
