package lives

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/ingest/txn"
	"thermocline/tiering/format"
)

// openTransaction has a producer write to a partition. It returns the offset of the first record.
func (s scene) openTransaction(by *producer, p *partitionLog) int64 {
	by.number++
	by.open = &transaction{producer: by, number: by.number, partitions: []*partitionLog{p}, markers: map[*partitionLog]*event{}}
	s.writable(p.key()).do(&partition.BeginTransaction{Key: p.key(), ProducerID: by.id, Number: by.number})

	first := p.end
	s.write(p, by.open)
	return first
}

// decideCommit has a coordinator record that a producer's transaction is committed. No marker is written yet.
func (s scene) decideCommit(by *producer, p *partitionLog) {
	c, now := txn.New(txn.OptionsOf(nil), 1), time.Now().UnixMilli()
	c.Loaded(now)

	var records []partition.CoordinatorRecord
	ask := func(call txn.Call) {
		call.Reply, call.Joined = func(kmsg.Response) {}, func(txn.Joined) {}
		c.Handle(now, call)
		for _, w := range c.Writes() {
			for _, r := range w.Records {
				records = append(records, partition.CoordinatorRecord(r))
			}
			c.Written(w.Number)
		}
	}

	part := txn.Partition{Topic: p.key().Topic, Name: p.topic.name, Partition: p.number}
	ask(txn.Call{Request: &kmsg.InitProducerIDRequest{TransactionalID: new("job"), TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}, NewID: by.id})
	ask(txn.Call{Join: &txn.Join{TransactionalID: "job", ProducerID: by.id, Add: true, Partitions: []txn.Partition{part}}})
	ask(txn.Call{Request: &kmsg.EndTxnRequest{TransactionalID: "job", ProducerID: by.id, Commit: true}})
	s.coordinator(0).do(&partition.CoordinatorWrite{Slot: journal.FirstTransactions, Records: records})
}

// The newest checkpoint stays that of the closed shards for up to restore.age.ms after they have opened again.
func TestReplayTakesNoLaterTransactionForOneThatWasBeingCommittedAtAClosing(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		p, job := s.history.partitions()[0], s.producers[0]
		isExported := func(offset int64) bool {
			_, found := s.export(p, &restore.Ends{})[offset]
			return found
		}

		committed := s.openTransaction(job, p)
		s.decideCommit(job, p)
		_, err := s.handOverTo(s.open(s.to.Store, s.bucket.Store))
		s.expect(err, nil, "a transaction was being committed")
		if !isExported(committed) {
			s.failf("expected the committed record at offset %d, although it has no marker", committed)
		}

		checkpoints := len(keysIn(s.bucket, string(format.FolderCheckpoints)))
		for _, leader := range s.broker.leaders {
			leader.do(&partition.Close{})
		}
		job.open.decided, job.open.committed = true, true
		s.tellDecided()
		open := s.openTransaction(job, p)
		s.writable(p.key()).upload()

		if now := len(keysIn(s.bucket, string(format.FolderCheckpoints))); now != checkpoints {
			s.failf("expected no new checkpoint, found %d", now-checkpoints)
		}
		if !isExported(committed) || isExported(open) {
			s.failf("expected the committed record at offset %d, and not that of the open transaction at %d", committed, open)
		}
	})
}
