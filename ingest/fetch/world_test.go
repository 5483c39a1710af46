package fetch

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/index"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

var worldSeeds = flag.Int("world.seeds", 1, "how many random worlds TestReadersInARandomWorld tries")

// readWorld is a broker whose shards write, tier, trim and change leaders, whose
// topics are deleted and made anew under their names, and whose store hangs, loses
// and trickles, while consumers of every kind read. Each record says where it
// belongs. Whatever happens, nobody reads anything else, or with a gap; whoever can
// be served is served soon, and whoever cannot is told.
type readWorld struct {
	t       *testing.T
	seed    uint64
	rng     *rand.Rand
	s       *testServer
	store   *unsteadyStore
	made    map[string]int // how often a topic was made
	lost    map[metadata.ShardID]bool
	readers []*worldReader
	polls   atomic.Int64
	stop    atomic.Bool
}

// unsteadyStore is a Cold that does not always answer.
type unsteadyStore struct {
	*ingesttest.Cold
	mu      sync.Mutex
	trouble map[coldRef]string
	changed chan struct{} // closed when trouble changes
}

type coldRef struct {
	shard uint32
	ref   format.PartitionRef
}

// set gives a partition's objects a trouble; "" ends it.
func (u *unsteadyStore) set(shard metadata.ShardID, ref format.PartitionRef, trouble string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.trouble[coldRef{uint32(shard), ref}] = trouble
	close(u.changed)
	u.changed = make(chan struct{})
}

func (u *unsteadyStore) troubled(shard uint32, ref format.PartitionRef) string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.trouble[coldRef{shard, ref}]
}

func (u *unsteadyStore) Read(ctx context.Context, r index.ReadRequest) (*index.Data, error) {
	switch u.troubled(r.Partition.Manifest.Shard, r.Partition.Ref) {
	case "hangs":
		u.mu.Lock()
		changed := u.changed
		u.mu.Unlock()
		select {
		case <-changed:
			return u.Read(ctx, r)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	case "lost":
		return nil, &index.ObjectError{Key: "c/x.seg", Err: object.ErrNotFound}
	case "trickles":
		r.MaxBytes = 1
		t := time.NewTimer(30 * time.Millisecond)
		defer t.Stop()
		select {
		case <-t.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return u.Cold.Read(ctx, r)
}

const worldTopics, worldPartitions, worldReaders = 3, 4, 8

func topicName(i int) string { return fmt.Sprint("world-", i) }

func newReadWorld(t *testing.T, seed uint64) *readWorld {
	w := &readWorld{t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), s: startServer(t, ingesttest.NewCluster(2, "", ""), nil), made: map[string]int{}, lost: map[metadata.ShardID]bool{}}
	w.store = &unsteadyStore{Cold: w.s.Cold, trouble: map[coldRef]string{}, changed: make(chan struct{})}
	w.s.Partitions.Cold = w.store // before the first connection
	for i := range worldTopics {
		w.make(topicName(i))
	}
	var last *worldConn
	for i := range worldReaders {
		if i%4 != 1 { // some share a connection
			last = &worldConn{w: dial(t, w.s.Addr)}
		}
		w.readers = append(w.readers, &worldReader{world: w, conn: last, number: i, session: i%2 == 0, version: int16(11 + i%3), rng: rand.New(rand.NewPCG(seed, uint64(i+1))), at: map[string]*worldPlace{}})
	}
	return w
}

func (w *readWorld) make(name string) {
	w.made[name]++
	w.s.Cluster.AddTopic(name, worldPartitions, nil)
}

// place is a random partition, with its replica.
func (w *readWorld) place() (*metadata.Topic, partition.Key, metadata.ShardID, *ingesttest.Replica) {
	row := topicOf(w.t, w.s, topicName(w.rng.IntN(worldTopics)))
	p := w.rng.IntN(worldPartitions)
	return row, partition.Key{Topic: row.ID, Partition: int32(p)}, row.Shards[p], w.s.Cluster.Replicas[row.Shards[p]]
}

// step changes something.
func (w *readWorld) step() {
	row, key, id, r := w.place()
	if w.lost[id] {
		if w.rng.IntN(10) == 0 {
			w.lead(id)
		}
		return
	}
	v, _ := r.Set.View(key)
	switch n := w.rng.IntN(100); {
	case n < 60:
		values := make([]string, 1+w.rng.IntN(3))
		for i := range values {
			values[i] = fmt.Sprintf("%s/%d/%d/%d/%s", row.Name, w.made[row.Name], key.Partition, v.LogEnd+int64(i), strings.Repeat("x", w.rng.IntN(300)))
		}
		b, info, err := batch.Gate(ingesttest.Batch(batch.None, values...), &batch.GateOptions{TimestampBeforeMax: -1, TimestampAfterMax: -1, Codec: batch.CodecProducer})
		if err != nil {
			w.t.Fatal(err)
		}
		if out := r.Command(&partition.Produce{Key: key, Batch: b, Info: info}); out.Err != nil {
			w.t.Fatal(out.Err)
		}
	case n < 80:
		if sealed, ok := r.Set.Seal(w.rng.Int64N(3000)); ok {
			r.Commit(w.t, w.s.Cold, sealed)
		}
	case n < 84:
		r.Command(&partition.DeleteRecords{Key: key, Offset: v.LogStart + w.rng.Int64N(v.HW-v.LogStart+1)})
	case n < 88:
		w.lost[id] = true
		r.Mu.Lock()
		r.Lead = shard.Leadership{Term: r.Term}
		r.Mu.Unlock()
		w.s.Cluster.TransferLeader(id, 2)
	case n < 97:
		w.store.set(id, v.Ref, []string{"", "hangs", "lost", "trickles"}[w.rng.IntN(4)])
	default:
		if w.lost[1] || w.lost[2] {
			return
		}
		if err := w.s.Cluster.RemoveTopic(row.ID); err != nil {
			w.t.Fatal(err)
		}
		w.make(row.Name)
	}
}

// lead makes this broker the leader again, in a new term.
func (w *readWorld) lead(id metadata.ShardID) {
	delete(w.lost, id)
	r := w.s.Cluster.Replicas[id]
	r.Mu.Lock()
	r.Term++
	r.Index++
	r.Set.SkipEntry(r.Index, r.Term)
	r.Lead = shard.Leadership{Leader: 100, Term: r.Term, Ready: true}
	r.Mu.Unlock()
	w.s.Cluster.TransferLeader(id, 1)
	r.Set.SetHW(r.Index, true)
}

// settled waits until every reader has all that can be read, and knows of what
// cannot.
func (w *readWorld) settled(when string) {
	w.t.Helper()
	deadline := time.Now().Add(2 * time.Minute)
	for i := range worldTopics {
		row := topicOf(w.t, w.s, topicName(i))
		for p := range int32(worldPartitions) {
			id := row.Shards[p]
			v, _ := w.s.Cluster.Replicas[id].Set.View(partition.Key{Topic: row.ID, Partition: p})
			trouble := w.store.troubled(uint32(id), v.Ref)
			for _, r := range w.readers {
				for {
					next, told := r.place(row.Name, p)
					ok := next >= v.HW
					switch {
					case w.lost[id]:
						ok = told == kerr.NotLeaderForPartition.Code
					case trouble == "lost":
						ok = ok || told == kerr.KafkaStorageError.Code
					case trouble == "hangs":
						ok = ok || next < v.TieredEnd
					}
					if ok || w.t.Failed() {
						break
					}
					if time.Now().After(deadline) {
						w.t.Errorf("seed %d, %s: reader %d (session %v, version %d) is at %d of %s-%d, told %d; log start %d, tiered end %d, high watermark %d, store %q, leader lost: %v",
							w.seed, when, r.number, r.session, r.version, next, row.Name, p, told, v.LogStart, v.TieredEnd, v.HW, trouble, w.lost[id])
						break
					}
					w.pause(1)
				}
			}
		}
	}
}

// pause lets the readers poll.
func (w *readWorld) pause(polls int64) {
	until := w.polls.Load() + polls
	eventually(w.t, "the readers poll", func() bool { return w.polls.Load() >= until || w.t.Failed() })
}

// worldConn is a connection that readers may share.
type worldConn struct {
	mu sync.Mutex
	w  *wiretest.Client
}

// worldPlace is where a reader is in a partition.
type worldPlace struct {
	next    int64
	made    int   // of the topic whose records were read last
	told    int16 // the last error
	changed bool  // since the session was told
}

// worldReader is a consumer of all topics.
type worldReader struct {
	world   *readWorld
	conn    *worldConn
	number  int
	session bool
	version int16
	rng     *rand.Rand
	id      int32
	epoch   int32

	mu  sync.Mutex
	at  map[string]*worldPlace
	ids map[metadata.TopicID]string // from version 13 on
}

func (r *worldReader) place(topic string, p int32) (next int64, told int16) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if at := r.at[fmt.Sprint(topic, "/", p)]; at != nil {
		return at.next, at.told
	}
	return -1, 0
}

func (r *worldReader) run() {
	for !r.world.stop.Load() && !r.world.t.Failed() {
		req := r.request()
		r.conn.mu.Lock()
		resp := ask(r.conn.w, req)
		r.conn.mu.Unlock()
		r.take(resp)
		r.world.polls.Add(1)
	}
}

// request lists all partitions, or in a session what has changed.
func (r *worldReader) request() *kmsg.FetchRequest {
	r.mu.Lock()
	defer r.mu.Unlock()
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MinBytes, req.MaxWaitMillis = r.version, 1, int32(r.rng.IntN(150))
	req.MaxBytes, req.SessionID, req.SessionEpoch = int32(1+r.rng.IntN(3000)), r.id, r.epoch
	if !r.session {
		req.SessionEpoch = -1
	}
	if r.epoch == 0 {
		r.ids = map[metadata.TopicID]string{}
	}
	for i := range worldTopics {
		name := topicName(i)
		row, ok := r.world.s.Cluster.TopicByName(name)
		t := kmsg.NewFetchRequestTopic()
		t.Topic = name
		if r.version >= topicIDVersion {
			if !ok {
				continue
			}
			if t.TopicID = row.ID; r.ids[row.ID] == "" && r.epoch > 0 {
				r.id, r.epoch = 0, 0 // a new topic: a new session
				r.mu.Unlock()
				defer r.mu.Lock()
				return r.request()
			}
			r.ids[row.ID] = name
		}
		for p := range int32(worldPartitions) {
			key := fmt.Sprint(name, "/", p)
			if r.at[key] == nil {
				r.at[key] = &worldPlace{}
			}
			at := r.at[key]
			if r.epoch > 0 && !at.changed {
				continue
			}
			at.changed = false
			fp := kmsg.NewFetchRequestTopicPartition()
			fp.Partition, fp.FetchOffset, fp.PartitionMaxBytes, fp.CurrentLeaderEpoch = p, at.next, int32(1+r.rng.IntN(1000)), -1
			t.Partitions = append(t.Partitions, fp)
		}
		if len(t.Partitions) > 0 {
			req.Topics = append(req.Topics, t)
		}
	}
	return req
}

func (r *worldReader) take(resp *kmsg.FetchResponse) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if resp.ErrorCode != 0 {
		r.id, r.epoch = 0, 0
		return
	}
	if r.session && resp.SessionID != 0 {
		r.id = resp.SessionID
		r.epoch++
	}
	for _, t := range resp.Topics {
		name := t.Topic
		if r.version >= topicIDVersion {
			name = r.ids[t.TopicID]
		}
		for i := range t.Partitions {
			p := &t.Partitions[i]
			at := r.at[fmt.Sprint(name, "/", p.Partition)]
			at.told = p.ErrorCode
			switch {
			case p.ErrorCode == kerr.OffsetOutOfRange.Code:
				at.next, at.changed = r.start(name, p.Partition), true
			case len(p.RecordBatches) > 0:
				at.changed = true
				r.check(name, p.Partition, at, p.RecordBatches)
			}
		}
	}
}

// start is where the log begins, as ListOffsets would say.
func (r *worldReader) start(name string, p int32) int64 {
	row, ok := r.world.s.Cluster.TopicByName(name)
	if !ok {
		return 0
	}
	v, _ := r.world.s.Cluster.Replicas[row.Shards[p]].Set.View(partition.Key{Topic: row.ID, Partition: p})
	return v.LogStart
}

// check compares records with what was written there.
func (r *worldReader) check(name string, p int32, at *worldPlace, all []byte) {
	first := true
	for len(all) > 0 {
		b, rest, err := batch.Next(all)
		if err != nil {
			r.world.t.Errorf("seed %d: %s-%d at %d: %v", r.world.seed, name, p, at.next, err)
			return
		}
		startsEarlier := first && b.BaseOffset() < at.next
		if b.BaseOffset() != at.next && !startsEarlier || b.LastOffset() < at.next {
			r.world.t.Errorf("seed %d: %s-%d: expected offset %d, found %d to %d", r.world.seed, name, p, at.next, b.BaseOffset(), b.LastOffset())
			return
		}
		if err := batch.Iterate(b, func(rec batch.Record) bool {
			made := at.made
			offset := b.BaseOffset() + int64(rec.OffsetDelta)
			value := string(rec.Value)
			for !strings.HasPrefix(value, fmt.Sprintf("%s/%d/%d/%d/", name, made, p, offset)) {
				if made++; made > 1000 {
					r.world.t.Errorf("seed %d: %s-%d, made %d times, offset %d has %.40q", r.world.seed, name, p, at.made, offset, value)
					return false
				}
			}
			at.made = made
			return true
		}); err != nil {
			r.world.t.Error(err)
		}
		at.next, all, first = b.LastOffset()+1, rest, false
	}
}

// TestReadersInARandomWorld: see readWorld.
func TestReadersInARandomWorld(t *testing.T) {
	for seed := range uint64(*worldSeeds) {
		w := newReadWorld(t, seed)
		var wg sync.WaitGroup
		for _, r := range w.readers {
			wg.Go(r.run)
		}
		for round := 0; round < 4 && !t.Failed(); round++ {
			for range 120 {
				w.step()
				if w.rng.IntN(8) == 0 {
					w.pause(1)
				}
			}
			w.settled("with its troubles")
		}
		for at := range w.store.trouble {
			w.store.set(metadata.ShardID(at.shard), at.ref, "")
		}
		for id := range w.s.Cluster.Replicas {
			if w.lost[id] {
				w.lead(id)
			}
		}
		w.settled("with its troubles over")
		w.stop.Store(true)
		wg.Wait()
		if t.Failed() {
			return
		}
	}
}
