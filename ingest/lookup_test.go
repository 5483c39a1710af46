package ingest

import (
	"context"
	"math/rand/v2"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// listOffset asks for one timestamp.
func listOffset(w *rawClient, version int16, row *metadata.Topic, ts int64) kmsg.ListOffsetsResponseTopicPartition {
	w.T.Helper()
	return listIsolated(w, version, row, ts, 0)
}

// listIsolated is listOffset with an isolation level: 1 for committed records only.
func listIsolated(w *rawClient, version int16, row *metadata.Topic, ts int64, isolation int8) kmsg.ListOffsetsResponseTopicPartition {
	w.T.Helper()
	req := kmsg.NewPtrListOffsetsRequest()
	req.Version, req.IsolationLevel = version, isolation
	rt := kmsg.NewListOffsetsRequestTopic()
	rt.Topic = row.Name
	rp := kmsg.NewListOffsetsRequestTopicPartition()
	rp.Timestamp, rp.CurrentLeaderEpoch = ts, -1
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	return ask[*kmsg.ListOffsetsResponse](w, req).Topics[0].Partitions[0]
}

// TestListOffsetsOfCommittedRecords: who reads those is told of nothing at the last stable
// offset or above, wherever it lies.
func TestListOffsetsOfCommittedRecords(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "stable", 1, nil)
	row, r, w := topicOf(t, s, "stable"), s.cluster.Replicas[1], dial(t, s.addr)
	now := time.Now().UnixMilli()
	write := func(ts int64, p *batch.Producer) {
		t.Helper()
		b, info, err := batch.Gate(batch.NewBuilder(batch.BuilderOptions{Producer: p, Transactional: p != nil}).Add(ts, nil, nil).Build(),
			&batch.GateOptions{TimestampBeforeMax: -1, TimestampAfterMax: -1, Codec: batch.CodecProducer})
		if err != nil {
			t.Fatal(err)
		}
		if out := r.Command(&partition.Produce{Key: keyOf(row), Batch: b, Info: info}); out.Err != nil {
			t.Fatal(out.Err)
		}
	}
	write(now-100, nil)
	r.Command(&partition.BeginTransaction{Key: keyOf(row), ProducerID: 5, Number: 1})
	write(now-50, &batch.Producer{ID: 5})
	write(now-70, nil)
	expect := func(where string, committed bool, asked map[int64]int64) {
		t.Helper()
		for ts, offset := range asked {
			isolation := int8(0)
			if committed {
				isolation = 1
			}
			if p := listIsolated(w, 11, row, ts, isolation); p.ErrorCode != 0 || p.Offset != offset {
				t.Errorf("%s, committed %v, timestamp %d: expected offset %d, found %+v", where, committed, ts, offset, p)
			}
		}
	}
	for _, tiered := range []int64{-1, 2} {
		where := "tail"
		if tiered > 0 {
			where = "store"
			r.Tier(t, s.cold)
		}
		expect(where, false, map[int64]int64{latestOffset: 3, now - 60: 1, now - 100: 0, maxTimestampOffset: 1, latestTieredOffset: tiered})
		expect(where, true, map[int64]int64{latestOffset: 1, now - 60: -1, now - 100: 0, maxTimestampOffset: -1, latestTieredOffset: -1})
	}
	r.Command(&partition.EndTransaction{Key: keyOf(row), ProducerID: 5, Number: 1, Partitions: 1})
	expect("ended", true, map[int64]int64{latestOffset: 4, now - 60: 1, maxTimestampOffset: 1, latestTieredOffset: 2})
}

func TestListOffsetsSpecialTimestamps(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "special", 1, nil)
	row := topicOf(t, s, "special")
	r := s.cluster.Replicas[1]
	w := dial(t, s.addr)
	expect := func(what string, ts, offset, timestamp int64) {
		t.Helper()
		p := listOffset(w, 11, row, ts)
		if p.ErrorCode != 0 || p.Offset != offset || p.Timestamp != timestamp {
			t.Errorf("%s: expected offset %d and timestamp %d, found %+v", what, offset, timestamp, p)
		}
	}
	now := time.Now().UnixMilli()
	write := func(times ...int64) {
		t.Helper()
		b := batch.NewBuilder(batch.BuilderOptions{})
		for _, ts := range times {
			b.Add(ts, nil, []byte("v"))
		}
		if p := produced(w, produceRequest(9, row, 0, -1, b.Build())); p.ErrorCode != 0 {
			t.Fatalf("produce: %+v", p)
		}
	}
	for _, ts := range []int64{latestOffset, earliestOffset, earliestLocalOffset, earliestPendingOffset} {
		expect("empty partition", ts, 0, -1)
	}
	expect("latest tiered, empty", latestTieredOffset, -1, -1)
	expect("max timestamp, empty", maxTimestampOffset, -1, -1)
	expect("by time, empty", now, -1, -1)
	write(now-50, now-10, now-30)
	expect("max timestamp, hot", maxTimestampOffset, 1, now-10)
	r.Tier(t, s.cold)
	write(now-40, now-20)
	expect("latest", latestOffset, 5, -1)
	expect("earliest", earliestOffset, 0, -1)
	expect("earliest local", earliestLocalOffset, 3, -1)
	expect("latest tiered", latestTieredOffset, 2, -1)
	expect("earliest pending", earliestPendingOffset, 3, -1)
	expect("max timestamp, cold", maxTimestampOffset, 1, now-10)
	write(now - 10)
	expect("max timestamp, the first of equals", maxTimestampOffset, 1, now-10)
	write(now - 5)
	expect("max timestamp, hot again", maxTimestampOffset, 6, now-5)
	expect("by time, nothing so late", now, -1, -1)
	for ts, since := range map[int64]int16{maxTimestampOffset: 7, earliestLocalOffset: 8, latestTieredOffset: 9, earliestPendingOffset: 11} {
		if p := listOffset(w, since-1, row, ts); p.ErrorCode != kerr.UnsupportedVersion.Code {
			t.Errorf("%d at v%d: error %d", ts, since-1, p.ErrorCode)
		}
	}
	if p := listOffset(w, 11, row, -7); p.ErrorCode != kerr.UnsupportedVersion.Code {
		t.Errorf("-7: error %d", p.ErrorCode)
	}
	r.Set.SetHW(r.Index, false) // a new leader that is not sure yet
	if p := listOffset(w, 11, row, latestOffset); p.ErrorCode != kerr.OffsetNotAvailable.Code {
		t.Errorf("latest, not known: error %d", p.ErrorCode)
	}
	r.Mu.Lock()
	r.Lead = shard.Leadership{Leader: 9}
	r.Mu.Unlock()
	if p := listOffset(w, 11, row, latestOffset); p.ErrorCode != kerr.NotLeaderForPartition.Code {
		t.Errorf("not leader: error %d", p.ErrorCode)
	}
}

// commitsAtRandom returns a function that now and then puts the oldest entry of
// the tail into the store.
func commitsAtRandom(t *testing.T, s *testServer, rng *rand.Rand) func() {
	r := s.cluster.Replicas[1]
	return func() {
		if rng.IntN(24) > 0 {
			return
		}
		if sealed, ok := r.Set.Seal(1); ok {
			r.Commit(t, s.cold, sealed)
		}
	}
}

// TestTimeLookupAgainstBruteForce compares look-ups by time with a walk over
// all records, for every timestamp near each record, while data moves from
// tail to store, also in the middle of look-ups, and the log start moves.
func TestTimeLookupAgainstBruteForce(t *testing.T) {
	const seed = 5
	rng := rand.New(rand.NewPCG(seed, 0))
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "times", 1, nil)
	row := topicOf(t, s, "times")
	r := s.cluster.Replicas[1]
	w := dial(t, s.addr)
	base := time.Now().UnixMilli() - 100_000
	var times []int64 // by offset
	start := int64(0)
	check := func() {
		t.Helper()
		for ts := base + int64(len(times)) + 12; ts >= base-1; ts-- { // what is still in the tail comes first
			want, at := int64(-1), int64(-1)
			for o := start; o < int64(len(times)); o++ {
				if times[o] >= ts {
					want, at = o, times[o]
					break
				}
			}
			if p := listOffset(w, 7, row, ts); p.Offset != want || p.Timestamp != at {
				t.Fatalf("seed %d, timestamp base%+d, start %d: expected offset %d, found %+v", seed, ts-base, start, want, p)
			}
		}
		want := int64(-1)
		for o := start; o < int64(len(times)); o++ {
			if want < 0 || times[o] > times[want] {
				want = o
			}
		}
		if p := listOffset(w, 7, row, maxTimestampOffset); p.Offset != want {
			t.Fatalf("seed %d, start %d: expected the largest timestamp at %d, found %+v", seed, start, want, p)
		}
	}
	r.Looked = commitsAtRandom(t, s, rng)
	for round := range 60 {
		b := batch.NewBuilder(batch.BuilderOptions{Codec: batch.Codec(round % 5)})
		for range 1 + rng.IntN(6) {
			ts := base + int64(len(times)) + rng.Int64N(12)
			b.Add(ts, nil, []byte("v"))
			times = append(times, ts)
		}
		if p := produced(w, produceRequest(9, row, 0, -1, b.Build())); p.ErrorCode != 0 {
			t.Fatalf("produce: %+v", p)
		}
		if round%4 != 0 {
			continue
		}
		if round%8 == 4 {
			start += rng.Int64N(min(int64(len(times))-start, 6) + 1)
			req := sampleRequest(s, 21, 2, row).(*kmsg.DeleteRecordsRequest)
			req.Version, req.Topics[0].Partitions[0].Offset = 2, start
			if p := ask[*kmsg.DeleteRecordsResponse](w, req).Topics[0].Partitions[0]; p.ErrorCode != 0 || p.LowWatermark != start {
				t.Fatalf("delete up to %d: %+v", start, p)
			}
		}
		check()
	}
}

// TestEpochEndAgainstBruteForce asks for the ends of all epochs while their
// records move from tail to store.
func TestEpochEndAgainstBruteForce(t *testing.T) {
	const seed = 3
	rng := rand.New(rand.NewPCG(seed, 0))
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "ends", 1, nil)
	row := topicOf(t, s, "ends")
	r := s.cluster.Replicas[1]
	w := dial(t, s.addr)
	ends := map[int32]int64{} // by epoch
	end := int64(0)
	r.Looked = commitsAtRandom(t, s, rng)
	for range 30 {
		r.Mu.Lock()
		r.Term += 1 + uint64(rng.IntN(2))
		r.Mu.Unlock()
		for range 1 + rng.IntN(4) {
			fill(t, s, row, 0, "v")
			end++
		}
		ends[int32(r.Term)] = end
		for epoch := int32(fakeTerm) + 1; epoch <= int32(r.Term); epoch++ {
			found := epoch
			for found > fakeTerm && ends[found] == 0 {
				found--
			}
			req := sampleRequest(s, 23, 4, row).(*kmsg.OffsetForLeaderEpochRequest)
			req.Version = 4
			req.Topics[0].Partitions[0].LeaderEpoch, req.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch, -1
			p := ask[*kmsg.OffsetForLeaderEpochResponse](w, req).Topics[0].Partitions[0]
			if found == fakeTerm {
				found = epoch // below all: itself, and the log start
			}
			if p.ErrorCode != 0 || p.LeaderEpoch != found || p.EndOffset != ends[found] {
				t.Fatalf("seed %d: epoch %d: expected %d, which ends at %d, found %+v", seed, epoch, found, ends[found], p)
			}
		}
	}
}

// TestLookupsWhileTheStoreIsAway: what memory knows is answered within the time
// that clients have, whatever else the request asks for; the rest may be asked again.
func TestLookupsWhileTheStoreIsAway(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "away", 2, nil)
	row := topicOf(t, s, "away")
	r := s.cluster.Replicas[1]
	fill(t, s, row, 0, "lagging")
	r.Term++
	fill(t, s, row, 0, "lagging")
	r.Tier(t, s.cold)
	fill(t, s, row, 1, "hot")
	s.cold.Mu.Lock()
	s.cold.Gate = make(chan struct{})
	s.cold.Mu.Unlock()
	w := dial(t, s.addr)
	began := time.Now()
	epochs := kmsg.NewPtrOffsetForLeaderEpochRequest()
	epochs.Version = 4
	et := kmsg.NewOffsetForLeaderEpochRequestTopic()
	et.Topic = row.Name
	times := kmsg.NewPtrListOffsetsRequest()
	times.Version, times.TimeoutMillis = 10, 300
	tt := kmsg.NewListOffsetsRequestTopic()
	tt.Topic = row.Name
	for p := range int32(2) {
		ep := kmsg.NewOffsetForLeaderEpochRequestTopicPartition()
		ep.Partition, ep.CurrentLeaderEpoch, ep.LeaderEpoch = p, -1, fakeTerm+p
		et.Partitions = append(et.Partitions, ep)
		tp := kmsg.NewListOffsetsRequestTopicPartition()
		tp.Partition, tp.CurrentLeaderEpoch, tp.Timestamp = p, -1, 1
		tt.Partitions = append(tt.Partitions, tp)
	}
	epochs.Topics, times.Topics = append(epochs.Topics, et), append(times.Topics, tt)
	ends := ask[*kmsg.OffsetForLeaderEpochResponse](w, epochs).Topics[0].Partitions
	if ends[0].ErrorCode != kerr.RequestTimedOut.Code || ends[1].ErrorCode != 0 || ends[1].EndOffset != 1 {
		t.Errorf("epochs: %+v", ends)
	}
	found := ask[*kmsg.ListOffsetsResponse](w, times).Topics[0].Partitions
	if found[0].ErrorCode != kerr.RequestTimedOut.Code || found[1].ErrorCode != 0 || found[1].Offset != 0 {
		t.Errorf("times: %+v", found)
	}
	if d := time.Since(began); d > 20*time.Second {
		t.Errorf("answered after %v; clients give up after 30 s", d)
	}
}

// TestManyStoredLookups: many partitions are looked up beside each other.
func TestManyStoredLookups(t *testing.T) {
	var all storedLookups
	var under, most, done atomic.Int64
	for range 10 * maxStoredLookups {
		all.add(func(context.Context) {
			n := under.Add(1)
			for m := most.Load(); n > m && !most.CompareAndSwap(m, n); m = most.Load() {
			}
			for deadline := time.Now().Add(time.Minute); most.Load() < maxStoredLookups && time.Now().Before(deadline); {
				runtime.Gosched()
			}
			under.Add(-1)
			done.Add(1)
		})
	}
	all.run(t.Context())
	if most.Load() != maxStoredLookups || done.Load() != int64(len(all)) {
		t.Errorf("%d look-ups, at most %d at the same time; expected %d and %d", done.Load(), most.Load(), len(all), maxStoredLookups)
	}
}

func TestOffsetForLeaderEpoch(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "epochs", 1, nil)
	row := topicOf(t, s, "epochs")
	w := dial(t, s.addr)
	fill(t, s, row, 0, "a", "b", "c")
	ends := func(epoch, current int32) kmsg.OffsetForLeaderEpochResponseTopicPartition {
		req := sampleRequest(s, 23, 4, row).(*kmsg.OffsetForLeaderEpochRequest)
		req.Version = 4
		req.Topics[0].Partitions[0].LeaderEpoch, req.Topics[0].Partitions[0].CurrentLeaderEpoch = epoch, current
		return ask[*kmsg.OffsetForLeaderEpochResponse](w, req).Topics[0].Partitions[0]
	}
	for _, tiered := range []bool{false, true} {
		if tiered {
			s.cluster.Replicas[1].Tier(t, s.cold)
		}
		if p := ends(fakeTerm, fakeTerm); p.ErrorCode != 0 || p.LeaderEpoch != fakeTerm || p.EndOffset != 3 {
			t.Errorf("tiered %v, current epoch: %+v", tiered, p)
		}
		if p := ends(fakeTerm+1, -1); p.ErrorCode != 0 || p.LeaderEpoch != -1 || p.EndOffset != -1 {
			t.Errorf("tiered %v, future epoch: %+v", tiered, p)
		}
		if p := ends(fakeTerm-3, -1); p.ErrorCode != 0 || p.EndOffset != 0 {
			t.Errorf("tiered %v, epoch before all: %+v", tiered, p)
		}
	}
	if p := ends(fakeTerm, fakeTerm-1); p.ErrorCode != kerr.FencedLeaderEpoch.Code {
		t.Errorf("fenced: %+v", p)
	}
	if p := ends(fakeTerm, fakeTerm+1); p.ErrorCode != kerr.UnknownLeaderEpoch.Code {
		t.Errorf("unknown: %+v", p)
	}
}

// lateReplica is not found at the first look, like that of a partition which is moving here.
type lateReplica struct {
	r      Replica
	looked atomic.Bool
}

func (l *lateReplica) Replica(metadata.ShardID) (backend.Replica, bool) {
	return l.r, l.looked.Swap(true)
}

// A quorum is asked for the latest offset of a partition that arrives during the request too.
func TestLatestOffsetOfALateArrival(t *testing.T) {
	for _, deposed := range []bool{false, true} {
		s := startServer(t, newFakeCluster(1), nil)
		create(t, s, "late", 1, nil)
		late := &lateReplica{r: s.cluster.Replicas[1]}
		if deposed {
			late.r = &ingesttest.Deposed{Replica: s.cluster.Replicas[1]}
		}
		s.partitions.Replicas = late
		req := sampleRequest(s, 2, 7, topicOf(t, s, "late")).(*kmsg.ListOffsetsRequest)
		req.Version, req.Topics[0].Partitions = 7, req.Topics[0].Partitions[1:] // the latest alone
		if p := ask[*kmsg.ListOffsetsResponse](dial(t, s.addr), req).Topics[0].Partitions[0]; (p.ErrorCode != 0) != deposed {
			t.Errorf("deposed %v: %+v", deposed, p)
		}
	}
}
