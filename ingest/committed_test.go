package ingest

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

// tiered lets a sealer work for a fake replica.
type tiered struct{ *fakeReplica }

func (r tiered) Pending() (tiering.Pending, bool) {
	p, ok := r.Set.SealPending()
	return tiering.Pending{Bytes: p.Bytes, OldestIndex: p.OldestIndex, OldestUnixMilli: p.OldestUnixMilli, LastIndex: p.LastIndex}, ok
}
func (r tiered) Seal(maxBytes int64) (*format.SealRange, bool) { return r.Set.Seal(maxBytes) }
func (r tiered) Payload(i, term uint64) (tiering.Payload, error) {
	return r.fakeReplica.Payload(i, term)
}
func (r tiered) Manifest() *format.Manifest { return r.Set.Manifest() }
func (r tiered) Bounds(ref format.PartitionRef) tiering.Bounds {
	b := r.Set.Bounds([]format.PartitionRef{ref}, nil)[0]
	return tiering.Bounds{Exists: b.Exists, Key: b.Key, Topic: b.Topic, From: b.LogStart, TieredEnd: b.TieredEnd}
}

func (r tiered) CommitSegment(_ context.Context, row format.SegmentRow) (format.SegmentID, error) {
	out := r.Command(&partition.TierSegment{Row: row})
	id, _ := out.Result.(format.SegmentID)
	return id, out.Err
}

func (r tiered) CommitRun(_ context.Context, run format.RunRow, replaces []uint32, fence format.FenceRow, garbage []format.Name) error {
	return r.Command(&partition.CommitRun{Run: run, Replaces: replaces, Fence: fence, Garbage: garbage}).Err
}

// withStore gives a server that has had no connection yet a real sealer and reader.
func withStore(t *testing.T, s *testServer, segmentBytes int64) (tiered, *tiering.Sealer) {
	t.Helper()
	store := memory.New(memory.Options{})
	reader := index.NewReader(store, index.Options{Cluster: "c"})
	t.Cleanup(reader.Close)
	s.partitions.Cold = reader
	replica := tiered{s.cluster.Replicas[1]}
	sealer, err := tiering.Start(tiering.Options{Cluster: "c", Shard: 1, Term: 1, Source: replica, Committer: replica, Store: store,
		SegmentBytes: segmentBytes, SegmentAge: time.Hour, Tick: time.Hour, PaceFactor: -1, GatherBytes: 8 << 10, PieceBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(sealer.Stop)
	return replica, sealer
}

// ledger has what was written to a partition, and what became of it.
type ledger struct {
	t       *testing.T
	r       *fakeReplica
	key     partition.Key
	rng     *rand.Rand
	writers []*ledgerWriter
	batches []*ledgerBatch
}

type ledgerWriter struct {
	id       int64
	sequence int32
	number   uint64
	open     []*ledgerBatch // of the transaction under way; nil: there is none
}

// ledgerBatch is seen by who reads committed records unless it was aborted, once it is decided.
type ledgerBatch struct {
	offset           int64
	decided, aborted bool
}

func newLedger(t *testing.T, r *fakeReplica, key partition.Key, rng *rand.Rand) *ledger {
	l := &ledger{t: t, r: r, key: key, rng: rng}
	for i := range int64(5) {
		l.writers = append(l.writers, &ledgerWriter{id: 100 + i})
	}
	return l
}

func (l *ledger) do(cmd any) any {
	l.t.Helper()
	out := l.r.Command(cmd)
	if out.Err != nil {
		l.t.Fatalf("%+v: %v", cmd, out.Err)
	}
	return out.Result
}

// step writes a batch, or ends a transaction.
func (l *ledger) step() {
	w := l.writers[l.rng.IntN(len(l.writers))]
	transactional := l.rng.IntN(5) > 0 || w.open != nil
	switch {
	case w.open != nil && l.rng.IntN(3+int(w.id%5)*10) == 0: // some last for long
		l.end(w)
		return
	case transactional && w.open == nil:
		w.number++
		w.open = []*ledgerBatch{}
		l.do(&partition.BeginTransaction{Key: l.key, ProducerID: w.id, Number: w.number})
	}
	b := batch.NewBuilder(batch.BuilderOptions{Transactional: transactional, Producer: &batch.Producer{ID: w.id, Sequence: w.sequence}})
	n := 1 + l.rng.IntN(3)
	for range n {
		b.Add(time.Now().UnixMilli(), nil, make([]byte, l.rng.IntN(100)))
	}
	gated, info, err := batch.Gate(b.Build(), &batch.GateOptions{TimestampBeforeMax: -1, TimestampAfterMax: -1, Codec: batch.CodecProducer})
	if err != nil {
		l.t.Fatal(err)
	}
	w.sequence += int32(n)
	at := &ledgerBatch{offset: l.do(&partition.Produce{Key: l.key, Batch: gated, Info: info}).(partition.ProduceResult).BaseOffset, decided: !transactional}
	l.batches = append(l.batches, at)
	if transactional {
		w.open = append(w.open, at)
	}
}

func (l *ledger) end(w *ledgerWriter) {
	commit := l.rng.IntN(2) == 0
	l.do(&partition.EndTransaction{Key: l.key, ProducerID: w.id, Number: w.number, Commit: commit, Partitions: 1})
	for _, b := range w.open {
		b.decided, b.aborted = true, !commit
	}
	w.open = nil
}

func (l *ledger) endAll() {
	for _, w := range l.writers {
		if w.open != nil {
			l.end(w)
		}
	}
}

// committed lists where batches begin that a reader from an offset on sees.
func (l *ledger) committed(from int64) (out []int64) {
	for _, b := range l.batches {
		if !b.decided {
			break
		}
		if b.offset >= from && !b.aborted {
			out = append(out, b.offset)
		}
	}
	return out
}

// readCommitted fetches from an offset up to the last stable one: from the leader when w
// says so.
func readCommitted(t *testing.T, w, leader *rawClient, row *metadata.Topic, from int64, size int32) (out []int64) {
	t.Helper()
	for at := from; ; {
		req := fetchRequest(12, row, at)
		req.IsolationLevel, req.MaxWaitMillis, req.MinBytes = 1, 10_000, 0
		req.Topics[0].Partitions[0].PartitionMaxBytes = size
		p := &ask[*kmsg.FetchResponse](w, req).Topics[0].Partitions[0]
		if p.ErrorCode != 0 || p.AbortedTransactions == nil {
			t.Fatalf("from %d: error %d, %v", at, p.ErrorCode, p.AbortedTransactions)
		}
		if p.PreferredReadReplica >= 0 {
			w = leader
			continue
		}
		if at == p.LastStableOffset {
			return out
		}
		if len(p.RecordBatches) == 0 {
			continue // the store has not answered in time
		}
		var aborted []format.AbortedTransaction
		for _, a := range p.AbortedTransactions {
			aborted = append(aborted, format.AbortedTransaction{ProducerID: a.ProducerID, FirstOffset: a.FirstOffset})
		}
		visible, err := tieringtest.Visible([][]byte{p.RecordBatches}, aborted)
		if err != nil {
			t.Fatal(err)
		}
		sameForFranz(t, p, at, visible)
		for _, b := range visible {
			if b.BaseOffset() >= from {
				out = append(out, b.BaseOffset())
			}
		}
		for rest := p.RecordBatches; len(rest) > 0; {
			b, after, err := batch.Next(rest)
			if err != nil {
				t.Fatal(err)
			}
			at, rest = b.LastOffset()+1, after
		}
		for _, a := range aborted {
			if a.FirstOffset >= at {
				t.Fatalf("up to %d: a transaction that begins at %d", at, a.FirstOffset)
			}
		}
	}
}

// sameForFranz demands that franz-go, which has a rule of its own, sees in an answer what Java does.
func sameForFranz(t *testing.T, p *kmsg.FetchResponseTopicPartition, from int64, visible []batch.Batch) {
	t.Helper()
	var want, got []int64
	for _, b := range visible {
		for at := max(from, b.BaseOffset()); at <= b.LastOffset(); at++ {
			want = append(want, at)
		}
	}
	read, _ := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: from, IsolationLevel: kgo.ReadCommitted()}, p, nil, nil)
	for _, r := range read.Records {
		got = append(got, r.Offset)
	}
	if read.Err != nil || !slices.Equal(got, want) {
		t.Fatalf("from %d: Java sees %v, franz-go %v, %v", from, want, got, read.Err)
	}
}

var ledgerSteps = flag.Int("ledger-steps", 300, "how long the log of TestOneProducerAtTheSeam gets")

// TestOneProducerAtTheSeam reads one producer's short transactions after each step, from each recent
// offset, while segments end anywhere in them, terms change and the state comes back from its image.
func TestOneProducerAtTheSeam(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	s := startServer(t, newFakeCluster(1), nil)
	replica, sealer := withStore(t, s, 200)
	create(t, s, "seam", 1, nil)
	row, w := topicOf(t, s, "seam"), dial(t, s.addr)
	l := newLedger(t, replica.fakeReplica, keyOf(row), rng)
	l.writers = l.writers[:1]
	for step := range *ledgerSteps {
		var err error
		switch l.step(); rng.IntN(6) {
		case 0:
			err = sealer.Roll(t.Context())
		case 1:
			var image bytes.Buffer
			replica.Mu.Lock()
			err = errors.Join(replica.Set.Image().Encode(&image), replica.Set.Restore(&image))
			replica.Term++
			replica.Mu.Unlock()
		}
		if err != nil {
			t.Fatal(err)
		}
		v, _ := replica.Set.View(l.key)
		for from := max(v.LSO-16, 0); from <= v.LSO; from++ {
			if got, want := readCommitted(t, w, w, row, from, 1+rng.Int32N(1500)), l.committed(from); !slices.Equal(got, want) {
				t.Fatalf("step %d, from %d, in the store up to %d: expected batches at %v, found %v", step, from, v.TieredEnd, want, got)
			}
		}
	}
}

// TestCommittedRecords: who reads committed records gets them all and no others, from the
// tail, from the store as it is sealed and merged, and where one becomes the other; and
// from a broker without shards.
func TestCommittedRecords(t *testing.T) {
	for seed := range uint64(3) {
		rng := rand.New(rand.NewPCG(seed, 0))
		s := startServer(t, newFakeCluster(1), nil)
		replica, sealer := withStore(t, s, 1<<40)
		create(t, s, "ledger", 1, nil)
		row := topicOf(t, s, "ledger")
		l := newLedger(t, replica.fakeReplica, keyOf(row), rng)
		away := startServer(t, s.cluster, func(c *Config) { c.Leaders = &leadersOf{fakeCluster: s.cluster} })
		away.partitions.Replicas, away.partitions.Cold = noReplicas{}, s.partitions.Cold
		leader := dial(t, s.addr)
		clients := []*rawClient{leader, dial(t, away.addr)}
		check := func() {
			v, _ := replica.Set.View(l.key)
			for range 6 {
				from := rng.Int64N(v.LSO + 1)
				if rng.IntN(2) == 0 {
					from = min(max(from, v.TieredEnd-20), v.LSO)
				}
				if got, want := readCommitted(t, clients[rng.IntN(2)], leader, row, from, int32(1+rng.IntN(4000))), l.committed(from); !slices.Equal(got, want) {
					t.Fatalf("seed %d, from %d to %d, in the store up to %d: expected batches at %v, found %v", seed, from, v.LSO, v.TieredEnd, want, got)
				}
			}
		}
		for i := range 80 {
			for range 1 + rng.IntN(12) {
				l.step()
			}
			if i%8 == 0 {
				l.endAll()
				check()
			}
			if err := sealer.Roll(t.Context()); err != nil {
				t.Fatal(err)
			}
			if i%8 == 1 {
				check()
			}
		}
		l.endAll()
		check()
		if err := sealer.Settle(t.Context()); err != nil {
			t.Fatal(err)
		}
		check()
		if sealer.Stats().GatheredBytes == 0 {
			t.Errorf("nothing was merged: %+v", replica.Set.Manifest().Runs)
		}
	}
}

// Who has read records of an epoch is not sent back when compaction has taken them all, whether
// or not an older one is left.
func TestEpochThatIsCompactedAway(t *testing.T) {
	for gone := range int32(2) {
		s := startServer(t, newFakeCluster(1), nil)
		replica, sealer := withStore(t, s, 1<<40)
		create(t, s, "table", 1, nil)
		row := topicOf(t, s, "table")
		for range 3 {
			fill(t, s, row, 0, "a", "b")
			replica.Change(func() { replica.Term++ })
		}
		v, _ := replica.Set.View(keyOf(row))
		epoch, end := fakeTerm+gone, int64(2*gone+2)
		others := func(b batch.Batch) (batch.Batch, error) {
			if b.LeaderEpoch() == epoch {
				return nil, nil
			}
			return b, nil
		}
		if err := errors.Join(sealer.Roll(t.Context()), replica.Command(&partition.MarkCleaned{Partitions: []partition.Cleaned{{Ref: v.Ref, UpTo: 1}}}).Err,
			sealer.Clean(t.Context(), map[format.PartitionRef]*tiering.Cleaning{v.Ref: {UpTo: 6, Filter: others}})); err != nil {
			t.Fatal(err)
		}
		req := sampleRequest(s, 23, 4, row).(*kmsg.OffsetForLeaderEpochRequest)
		req.Version = 4
		req.Topics[0].Partitions[0].LeaderEpoch, req.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch, -1
		if p := ask[*kmsg.OffsetForLeaderEpochResponse](dial(t, s.addr), req).Topics[0].Partitions[0]; p.ErrorCode != 0 || p.LeaderEpoch != fakeTerm || p.EndOffset != end {
			t.Errorf("expected epoch %d to end at %d, found %+v", epoch, end, p)
		}
		for offset, diverges := range map[int64]int64{end: -1, end + 1: end} {
			fetch := fetchRequest(12, row, offset)
			fetch.Topics[0].Partitions[0].LastFetchedEpoch, fetch.MinBytes, fetch.MaxWaitMillis = epoch, 1, 60_000
			p := kmsg.FetchResponseTopicPartition{ErrorCode: kerr.KafkaStorageError.Code}
			for try := 0; try < 30 && p.ErrorCode == kerr.KafkaStorageError.Code; try++ { // the look-up may be slow
				p = ask[*kmsg.FetchResponse](dial(t, s.addr), fetch).Topics[0].Partitions[0]
			}
			if p.ErrorCode != 0 || p.DivergingEpoch.EndOffset != diverges {
				t.Errorf("epoch %d, offset %d: expected the diverging offset %d, found %+v", epoch, offset, diverges, p)
			}
		}
	}
}

// A mirror's open transactions look as if they hung, since no coordinator here knows them.
func TestMirrorTakesNoMarkerOfAnAdministrator(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "mirror", 1, map[string]*string{settings.MirrorOf: kmsg.StringPtr("elsewhere")})
	key, r := keyOf(topicOf(t, s, "mirror")), s.cluster.Replicas[1]
	newLedger(t, r, key, nil).do(&partition.BeginTransaction{Key: key, ProducerID: 7, Number: 1})
	req := &kmsg.WriteTxnMarkersRequest{Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{
		{ProducerID: 7, Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "mirror", Partitions: []int32{0}}}},
	}}
	code := ask[*kmsg.WriteTxnMarkersResponse](dial(t, s.addr), req).Markers[0].Topics[0].Partitions[0].ErrorCode
	if v, _ := r.Set.View(key); code != kerr.PolicyViolation.Code || v.LogEnd != 0 {
		t.Errorf("error %d, and the log ends at %d", code, v.LogEnd)
	}
}
