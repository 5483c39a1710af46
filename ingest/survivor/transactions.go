package survivor

import (
	"iter"
	"maps"

	"thermocline/ingest/group"
	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/ingest/txn"
)

// fenced are the producers whose transactions a recovery ends (package comment).
type fenced struct {
	verdicts map[int64]txn.Verdict
	// all: no coordinator is elsewhere, so a producer without a verdict has lost its own.
	all bool
}

func (f *fenced) has(producer int64) bool {
	_, known := f.verdicts[producer]
	return known || f.all
}

func (f *fenced) committed(producer int64, number uint64) bool {
	return f.verdicts[producer].Committed == number
}

// endTransactions fences the producers that the plan's shards coordinate, and ends what they
// have open there.
func (p *Plan) endTransactions() {
	f := fenced{verdicts: map[int64]txn.Verdict{}, all: len(p.Shards) == len(p.o.View.Cluster().Shards)}
	for _, s := range p.Shards {
		f.retire(s.State)
	}
	for _, s := range p.Shards {
		f.settleOffsets(s)
		for _, k := range s.State.Keys() {
			if t := p.o.View.TopicByID(k.Topic); t == nil || !t.Mirrored() { // a mirror's transactions end in its source
				s.markers = append(s.markers, f.markers(s.State, k)...)
			}
		}
	}
	if len(f.verdicts) > 0 {
		p.o.Say("transactional producers are fenced, and their open transactions aborted: start them again, with the ids that they have")
	}
}

// RetireProducers gives the transactional ids of a state that is not in use new producer ids. It is
// for coordinators that may be behind their participants, which would refuse the epochs that they give out.
func RetireProducers(state *partition.Set) {
	(&fenced{verdicts: map[int64]txn.Verdict{}}).retire(state)
}

func (f *fenced) retire(state *partition.Set) {
	state.EachSlot(func(slot uint32, records iter.Seq2[string, []byte]) []partition.CoordinatorRecord {
		if slot < journal.FirstTransactions {
			return nil
		}
		changed, verdicts := txn.Retire(records)
		if f.all || !state.Slot(slot).Moving { // else the copy that counts may be elsewhere
			maps.Copy(f.verdicts, verdicts)
		}
		return changes(changed)
	})
}

// settleOffsets ends the waiting of groups' offsets, during which no consumer is told where to
// begin. A shard without a proof may have lost the end of anybody's transaction.
func (f *fenced) settleOffsets(s *Shard) {
	s.State.EachSlot(func(slot uint32, records iter.Seq2[string, []byte]) []partition.CoordinatorRecord {
		if slot >= journal.FirstTransactions {
			return nil
		}
		orphans := func(yield func(string, []byte) bool) {
			for key, value := range records {
				if m, ok := group.Mentions(key, value); ok && (s.Doubt != "" || f.has(m.Producer)) && !yield(key, value) {
					return
				}
			}
		}
		return changes(group.Settle(orphans, f.committed))
	})
}

// markers are the commands that end what is open in a partition.
func (f *fenced) markers(state *partition.Set, k partition.Key) (commands []any) {
	for _, producer := range state.Producers(k) {
		epoch, number, open := state.OpenTransaction(k, producer.ID)
		commit := f.committed(producer.ID, number)
		comes := commit && f.verdicts[producer.ID].Telling // the coordinator's own marker, which a restore can count
		if open && f.has(producer.ID) && !comes {
			commands = append(commands, &partition.EndTransaction{Key: k, ProducerID: producer.ID, Epoch: epoch, Number: number, Commit: commit})
		}
	}
	return commands
}

func changes(records []journal.Record) (list []partition.CoordinatorRecord) {
	for _, r := range records {
		list = append(list, partition.CoordinatorRecord(r))
	}
	return list
}
