package mirror

import (
	"context"
	"fmt"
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
func (r *read) overruleCommits() {
	for _, transaction := range r.aborted {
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

// findOpen has those transactions count as open that are so in the source. A restore of either cluster makes the two disagree.
func (p *pair) findOpen(ctx context.Context, target *cluster) error {
	p.open = p.stable < p.to.end

	switch {
	case p.stableInSource < min(p.stable, p.to.end):
		p.stable, p.open = p.stableInSource, true
		return p.checkNotAbortedHere(ctx, target)
	case p.open && p.from.wasRestored():
		// This holds for a copy that is behind too, as it always is while producers run.
		p.stable = max(p.stable, min(p.stableInSource, p.to.end))
		p.abandoned = p.to.end == p.from.end && p.stableInSource == p.from.end
		p.open = !p.abandoned
	}
	return nil
}

// checkNotAbortedHere fails if the source's first open transaction counts as aborted in the copy.
// The target takes no further batch then, but a quiet partition has none to show that.
func (p *pair) checkNotAbortedHere(ctx context.Context, target *cluster) error {
	// The last stable offset is never below the log's start. Another transaction may begin there.
	if p.from.start > 0 && p.stableInSource <= p.from.start {
		return nil
	}

	first := &read{log: &p.to, offset: max(p.stableInSource, p.to.start), lastEpoch: -1, firstOnly: true}
	target.fetchAt(ctx, readCommitted, []*read{first})

	isOpenThere := func(t kmsg.FetchResponseTopicPartitionAbortedTransaction) bool {
		return t.FirstOffset == p.stableInSource
	}
	if !slices.ContainsFunc(first.aborted, isOpenThere) {
		return first.err
	}

	// A forced cut-over that was stopped has another remedy.
	if _, err := target.readLast(ctx, p); err != nil {
		return err
	}
	return stuck(fmt.Sprintf("the transaction that begins at offset %d is open in the source, and aborted here, as after a restore of the target: %s", p.stableInSource, startAnew))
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
