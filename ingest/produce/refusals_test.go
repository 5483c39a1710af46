package produce

import (
	"errors"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire/wiretest"
	"thermocline/wal/batch"
)

func (s *testServer) ageRefusals() {
	s.mu.Lock()
	defer s.mu.Unlock()

	for _, c := range s.conns {
		c.refusals.mu.Lock()
		for key, r := range c.refusals.first {
			r.at = r.at.Add(-refusalAge)
			c.refusals.first[key] = r
		}
		c.refusals.mu.Unlock()
	}
}

func TestAnOldRefusalClosesTheConnection(t *testing.T) {
	for name, next := range map[string]int32{"the client had not heard of it": 0, "it has given the batch up": 1} {
		t.Run(name, func(t *testing.T) {
			s := startServer(t, ingesttest.NewCluster(1))
			row := s.Cluster.AddTopic("strict", 1, map[string]string{"min.insync.replicas": "3"})
			w := dial(t, s.Addr)

			s.Cluster.Replicas[1].OutOfSync.Store(1)
			_, first := writeSequence(w, row, 0, 0, 60_000)
			s.Cluster.Replicas[1].OutOfSync.Store(0)
			_, second := writeSequence(w, row, 0, 1, 60_000)
			if first != kerr.NotEnoughReplicas || second != first {
				t.Fatalf("expected two refusals, found %v and %v", first, second)
			}

			s.ageRefusals()
			w.Send(ingesttest.SequenceRequest(row, 0, 1, 60_000))
			wiretest.ClosedByPeer(t, w.Conn)

			if offset, err := writeSequence(dial(t, s.Addr), row, 0, next, 60_000); err != nil || offset != 0 {
				t.Errorf("expected offset 0 on a new connection, found %d, %v", offset, err)
			}
		})
	}
}

func TestAnAbortedBatchDoesNotPassForARefusedOne(t *testing.T) {
	s, row, _ := twoShards(t)
	replica := s.Cluster.Replicas[1]
	k := partition.Key{Topic: row.ID}
	b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 9}}).Add(1, nil, nil).Build()

	refused := sequenceOf(&kmsg.ProduceRequestTopic{}, &kmsg.ProduceRequestTopicPartition{Records: b})
	next := refused
	next.number++
	next.last++

	for _, step := range []struct {
		command  any
		expected error
	}{
		{&partition.BeginTransaction{Key: k, ProducerID: 9, Number: 1}, kerr.NotEnoughReplicas},
		{&partition.Produce{Key: k, Batch: b}, nil},
		{&partition.EndTransaction{Key: k, ProducerID: 9, Number: 1}, errNotSentAgain},
		{&partition.BeginTransaction{Key: k, ProducerID: 9, Number: 2}, errNotSentAgain},
		{&partition.EndTransaction{Key: k, ProducerID: 9, Number: 2, Epoch: 1}, nil},
	} {
		if err := replica.Command(step.command).Err; err != nil {
			t.Fatal(err)
		}

		var r refusals
		r.note(refused, kerr.NotEnoughReplicas)
		if err := r.check(next, replica.State(), k); !errors.Is(err, step.expected) {
			t.Errorf("after %+v: expected %v, found %v", step.command, step.expected, err)
		}

		later := next
		later.number++
		r.note(refused, kerr.NotEnoughReplicas)
		if err := r.check(later, replica.State(), k); errors.Is(err, errNotSentAgain) {
			t.Errorf("after %+v: a client that has gone on at another broker loses its connection", step.command)
		}

		for _, order := range [][]sequence{{refused, next}, {next, refused}} {
			var r refusals
			r.note(order[0], kerr.NotEnoughReplicas)
			r.note(order[1], kerr.NotEnoughReplicas)

			// The partition has the first of the two at most.
			expected := step.expected
			if _, written := step.command.(*partition.Produce); written {
				expected = kerr.NotEnoughReplicas
			}
			if err := r.check(later, replica.State(), k); !errors.Is(err, expected) {
				t.Errorf("after %+v, behind two refusals: expected %v, found %v", step.command, expected, err)
			}
		}

		r.forgot.Store(true)
		p, _ := replica.State().Producer(k, 9)
		if err := r.checkForgotten(next, replica.State(), k); (err == nil) != (p.TxnStart >= 0) {
			t.Errorf("after %+v, with forgotten refusals: found %v", step.command, err)
		}
	}
}

func TestAForgottenRefusalIsNotOvertaken(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))
	strict := s.Cluster.AddTopic("strict", maxRefusals+1, map[string]string{"min.insync.replicas": "3"})
	w := dial(t, s.Addr)
	write := func(partition, sequence int32) int16 {
		req := ingesttest.SequenceRequest(strict, 0, sequence, 60_000)
		req.Topics[0].Partitions[0].Partition = partition
		return produced(w, req).ErrorCode
	}

	s.Cluster.Replicas[1].OutOfSync.Store(1)
	for p := range int32(maxRefusals + 1) {
		write(p, 0)
	}
	s.Cluster.Replicas[1].OutOfSync.Store(0)

	if write(maxRefusals, 0) != 0 || write(maxRefusals, 1) != 0 {
		t.Fatal("batches that come again in order are refused")
	}

	plain := batch.NewBuilder(batch.BuilderOptions{}).Add(1, nil, nil).Build()
	if code := produced(w, produceRequest(9, strict, 1, -1, plain)).ErrorCode; code != 0 {
		t.Fatalf("a batch without a producer is refused: %v", kerr.ErrorForCode(code))
	}

	w.Send(ingesttest.SequenceRequest(strict, 0, 1, 60_000))
	wiretest.ClosedByPeer(t, w.Conn)
	if offset, err := writeSequence(dial(t, s.Addr), strict, 0, 0, 60_000); err != nil || offset != 0 {
		t.Errorf("expected offset 0 for the first batch, found %d, %v", offset, err)
	}
}

func TestWhatARefusalHoldsBackAfterAnAbort(t *testing.T) {
	s, row, _ := twoShards(t)
	replica := s.Cluster.Replicas[1]
	k := partition.Key{Topic: row.ID}
	twoRecords := func(epoch int16, number int32) batch.Batch {
		p := &batch.Producer{ID: 9, Epoch: epoch, Sequence: number}
		return batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: p}).Add(1, nil, nil).Add(1, nil, nil).Build()
	}
	at := func(epoch int16, number int32) sequence {
		return sequenceOf(&kmsg.ProduceRequestTopic{}, &kmsg.ProduceRequestTopicPartition{Records: twoRecords(epoch, number)})
	}

	for _, command := range []any{
		&partition.BeginTransaction{Key: k, ProducerID: 9, Epoch: 1, Number: 1},
		&partition.Produce{Key: k, Batch: twoRecords(1, 0)},
		&partition.Produce{Key: k, Batch: twoRecords(1, 2)},
		&partition.EndTransaction{Key: k, ProducerID: 9, Epoch: 1, Number: 1},
	} {
		if err := replica.Command(command).Err; err != nil {
			t.Fatal(err)
		}
	}

	for name, tc := range map[string]struct {
		refused  []sequence
		next     sequence
		expected error
	}{
		"right behind its last record":                  {[]sequence{at(1, 2)}, at(1, 4), errNotSentAgain},
		"an earlier epoch's refusal does not add to it": {[]sequence{at(0, 50), at(1, 0)}, at(1, 4), nil},
		"an earlier epoch's batch does not pass for it": {[]sequence{at(2, 0)}, at(2, 4), kerr.NotEnoughReplicas},
	} {
		var r refusals
		for _, refused := range tc.refused {
			r.note(refused, kerr.NotEnoughReplicas)
		}
		if err := r.check(tc.next, replica.State(), k); !errors.Is(err, tc.expected) {
			t.Errorf("%s: expected %v, found %v", name, tc.expected, err)
		}
	}
}

func TestAnOldRefusalClosesTheConnectionBehindAnotherError(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))
	row := s.Cluster.AddTopic("strict", 1, map[string]string{"min.insync.replicas": "3"})
	w := dial(t, s.Addr)

	s.Cluster.Replicas[1].OutOfSync.Store(1)
	if _, err := writeSequence(w, row, 0, 0, 60_000); err != kerr.NotEnoughReplicas {
		t.Fatalf("expected NOT_ENOUGH_REPLICAS, found %v", err)
	}
	s.Cluster.Replicas[1].OutOfSync.Store(0)
	s.ageRefusals()

	req := ingesttest.SequenceRequest(row, 0, 1, 60_000)
	unknown := kmsg.ProduceRequestTopicPartition{Partition: 7}
	req.Topics[0].Partitions = slices.Insert(req.Topics[0].Partitions, 0, unknown)
	w.Send(req)
	if _, err := w.Conn.Read(make([]byte, 1)); err == nil {
		t.Fatal("expected the connection to be closed, found a response")
	}
	wiretest.ClosedByPeer(t, w.Conn)
}

func TestARefusedRetryHoldsBackWhatFollowsAGap(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1))
	row := s.Cluster.AddTopic("strict", 1, map[string]string{"min.insync.replicas": "3"})
	w := dial(t, s.Addr)

	for i, step := range []struct {
		outOfSync int32
		sequence  int32
		expected  *kerr.Error
	}{
		{0, 0, nil},
		{1, 0, kerr.NotEnoughReplicas},
		{1, 1, kerr.NotEnoughReplicas},
		{0, 2, kerr.NotEnoughReplicas},
		{0, 0, nil},
		{0, 1, nil},
		{0, 2, nil},
		{0, 4, kerr.OutOfOrderSequenceNumber},
	} {
		s.Cluster.Replicas[1].OutOfSync.Store(step.outOfSync)
		if _, err := writeSequence(w, row, 0, step.sequence, 60_000); err != step.expected {
			t.Fatalf("step %d, sequence %d: expected %v, found %v", i, step.sequence, step.expected, err)
		}
	}
}
