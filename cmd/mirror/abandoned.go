package mirror

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// The source may be a Thermocline that was restored or promoted. That has aborted the transactions which lacked a part, but
// only in its partitions' state: their logs still have a commit marker, or no marker. A copy of the batches alone would
// show half a transaction, or stop at one for ever. So the copy gets abort markers for them.

// readCommitted is that isolation level of a fetch.
const readCommitted = 1

// wasRestored tells whether a log has had an incarnation before its present one.
func (l *log) wasRestored() bool { return l.isFormer(0) }

// isFormer tells whether a leader epoch is from before the log's last restore.
func (l *log) isFormer(epoch int32) bool {
	return shard.IncarnationOf(uint64(max(epoch, 0))) < shard.IncarnationOf(uint64(max(l.epoch, 0)))
}

// hasFormerCommit tells whether a read has brought a commit marker that a restore may have overruled.
func (r *read) hasFormerCommit() bool {
	return r.err == nil && slices.ContainsFunc(r.batches, func(b batch.Batch) bool {
		commit, ends := b.EndsTransaction()
		return commit && ends && r.isFormer(b.LeaderEpoch())
	})
}

// overruleCommits puts an abort marker in the place of each commit marker whose transaction the source calls aborted.
func (r *read) overruleCommits(aborted []kmsg.FetchResponseTopicPartitionAbortedTransaction) {
	for _, transaction := range aborted {
		at := slices.IndexFunc(r.batches, func(b batch.Batch) bool {
			return b.IsControl() && b.ProducerID() == transaction.ProducerID && b.BaseOffset() >= transaction.FirstOffset
		})
		if at < 0 {
			continue
		}

		if commit, ends := r.batches[at].EndsTransaction(); commit && ends {
			r.batches[at] = asAbort(r.batches[at])
		}
	}
}

// asAbort returns the same bytes for the same marker each time, so that --verify finds them equal.
func asAbort(commit batch.Batch) batch.Batch {
	producer := kadm.DescribedProducer{ProducerID: commit.ProducerID(), ProducerEpoch: commit.ProducerEpoch()}
	return abortMarkerAt(producer, commit.BaseOffset(), commit.LeaderEpoch(), commit.MaxTimestamp())
}

// passAbandoned has only those transactions count as open that the source has open too. It notes the copies that have others.
func (m *mirror) passAbandoned(ctx context.Context, pairs []*pair) {
	pairs = slices.DeleteFunc(slices.Clone(pairs), func(p *pair) bool { return !p.open || !p.from.wasRestored() })

	var topics []string
	for _, p := range pairs {
		topics = append(topics, p.from.topic)
	}
	if len(topics) == 0 {
		return
	}

	stable, _ := m.source.ListCommittedOffsets(ctx, slices.Compact(topics)...) // Without a response a transaction stays open.
	for _, p := range pairs {
		there, listed := stable.Lookup(p.from.topic, p.from.partition)
		if !listed || there.Err != nil {
			continue
		}

		// This holds for a copy that is behind too, as it always is while producers run.
		p.stable = max(p.stable, min(there.Offset, p.to.end))
		p.abandoned = p.to.end == p.from.end && there.Offset == p.from.end
		p.open = !p.abandoned
	}
}

// abortAbandoned comes just before the topics open. Until then their logs have no free offset for a marker.
func (m *mirror) abortAbandoned(ctx context.Context, s *survey) error {
	for _, t := range s.mirrors {
		if !slices.ContainsFunc(s.pairs, func(p *pair) bool { return p.abandoned && p.from.topic == t.name }) {
			continue
		}
		if err := m.abortOpen(ctx, t.name, t.toConfig); err != nil {
			return err
		}
	}
	return nil
}
