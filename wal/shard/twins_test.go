package shard

import (
	"bytes"
	crand "crypto/rand"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	"thermocline/wal/transport"
)

var (
	twinSeeds = flag.Uint64("twins.seeds", 12, "seeds of TestTwins")
	twinLog   = flag.Bool("twins.log", false, "show the replicas' warnings")
	twinFrom  = flag.Uint64("twins.from", 1, "its first seed")
)

// sameByte gives both twins the same election timeout.
type sameByte struct{ b byte }

func (s *sameByte) Read(p []byte) (int, error) {
	for i := range p {
		p[i], s.b = s.b, s.b+1
	}
	return len(p), nil
}

type wireMessage struct {
	in     transport.Inbound
	stream []byte
}

type twinPromise struct {
	data   string
	offset uint64
	memory bool
	step   int
}

// twins runs each replica twice: with the fast path, and with the library alone. Both get every input.
// Only the first is heard by the others.
type twins struct {
	t        *testing.T
	r        *rand.Rand
	side     [2]*testCluster
	dice     sameByte
	net      []wireMessage
	later    []func()
	target   []ReplicaID
	failedAt map[ReplicaID]int
	promises []twinPromise
	history  []string
	step     int
	key      uint64
	seen     map[string]int
}

// both gives one input to both twins, and compares them.
func (w *twins) both(id ReplicaID, what string, input func(c *testCluster, r *testReplica, first bool)) {
	b := byte(w.r.Uint32())
	for i, c := range w.side {
		r := c.replicas[id]
		w.dice.b = b
		input(c, r, i == 0)
		w.collect(r, i == 0)
		if err := r.core.Failed(); err != nil {
			w.t.Fatalf("step %d, %s: replica %d, twin %d: %v", w.step, what, id, i, err)
		}
	}
	fast, plain := w.side[0].replicas[id], w.side[1].replicas[id]
	if a, b := describe(fast.core), describe(plain.core); a != b {
		w.t.Fatalf("step %d, %s: replica %d:\nfast  %s\nplain %s", w.step, what, id, a, b)
	}
	if w.seen["inputs"]++; fast.core.rn.fast {
		w.seen["on the fast path"]++
		if fast.core.rn.steady.full() {
			w.seen["with a full fast path"]++
		}
	}
	log := fast.sm.log
	if n := min(len(log), len(w.history)); n > 0 && log[n-1] != w.history[n-1] {
		w.t.Fatalf("step %d: replica %d has applied another history", w.step, id)
	}
	if len(log) > len(w.history) {
		w.history = append(w.history, log[len(w.history):]...)
	}
}

func describe(c *Core) string {
	at := &c.at
	s := fmt.Sprint(at.role, " term ", at.term, " vote ", at.vote, " lead ", at.lead, " end ", at.end, " durable ", c.st.last(), " commit ", at.commit, " applied ", at.applied, " hw ", at.hw)
	if at.leads() {
		c.rn.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
			s += fmt.Sprint(" ", id, ":", pr.Match, pr.RecentActive)
		})
	}
	return s
}

func (w *twins) collect(r *testReplica, first bool) {
	for again := true; again; {
		out := r.core.TakeOutbox()
		r.log.queue, r.loads = append(r.log.queue, out.Appends...), append(r.loads, out.Loads...)
		for _, m := range out.Messages {
			if first {
				w.send(m)
			}
			releaseMessage(m)
		}
		if again = out.Snapshot != nil || out.Record != nil; out.Record != nil {
			r.core.Recorded(out.Record, nil)
		}
		if s := out.Snapshot; s != nil {
			r.core.SnapshotWritten(s, WriteSnapshot(r.fs, "d", s.File, s.Meta, s.Image.Encode))
		}
	}
}

func (w *twins) send(m *transport.Message) {
	out := wireMessage{in: transport.Inbound{Shard: m.Shard, From: m.From, To: m.To, HW: m.HW, Raft: proto.CloneOf(m.Raft)}}
	for _, p := range m.Payloads {
		var b []byte
		if p != nil {
			src, err := p.Load()
			if err != nil {
				return
			}
			b = bytes.Clone(src)
		}
		out.in.Payloads = append(out.in.Payloads, b)
	}
	if m.Snapshot != nil {
		var buf bytes.Buffer
		if _, err := m.Snapshot.WriteTo(&buf); err == nil {
			out.stream = buf.Bytes()
		}
	}
	w.net = append(w.net, out)
}

func (w *twins) streamEnded(m wireMessage, err error) {
	w.later = append(w.later, func() {
		w.both(ReplicaID(m.in.From), "stream ended", func(_ *testCluster, r *testReplica, _ bool) { r.core.SnapshotSent(ReplicaID(m.in.To), err) })
	})
}

func (w *twins) deliver(m wireMessage, lost bool) {
	isStream := m.in.Raft.GetType() == raftpb.MsgSnap
	if isStream {
		defer w.streamEnded(m, errors.New("unknown"))
	}
	if lost || isStream && m.stream == nil {
		return
	}
	w.both(ReplicaID(m.in.To), m.in.Raft.GetType().String(), func(c *testCluster, r *testReplica, first bool) {
		in := m.in
		in.Raft, in.Payloads = proto.CloneOf(m.in.Raft), nil
		for _, p := range m.in.Payloads {
			if p != nil {
				p = append(c.bufs.Get(len(p))[:0], p...)
			}
			in.Payloads = append(in.Payloads, p)
		}
		if !isStream {
			r.core.Step(&in)
			return
		}
		file, err := r.core.BeginReceive(in.Raft.GetSnapshot().GetMetadata().GetIndex())
		if err != nil {
			return
		}
		sink := StreamSink{FS: r.fs, Dir: "d", File: file, Shard: testShard, Buffers: c.bufs, Submit: r.log.write}
		if rs, err := sink.Receive(bytes.NewReader(m.stream)); err == nil {
			w.seen["streams"]++
			rs.Done = func(error) {}
			r.core.StepSnapshot(&in, rs)
		}
	})
}

// link delivers up to most of what waits for one replica, mostly in order.
func (w *twins) link(to ReplicaID, most int, loss float64) {
	net := w.net
	w.net = nil
	var rest []wireMessage
	for _, m := range net {
		switch {
		case ReplicaID(m.in.To) != to || most <= 0 || w.r.Float64() < loss/2:
			rest = append(rest, m)
		default:
			most--
			w.deliver(m, w.r.Float64() < loss)
			if w.r.Float64() < loss && m.stream == nil {
				rest = append(rest, m)
			}
		}
	}
	w.net = append(rest, w.net...)
}

// disk completes appends, up to most of those that have entries.
func (w *twins) disk(id ReplicaID, most int) {
	w.both(id, "disk", func(_ *testCluster, r *testReplica, first bool) {
		for n := 0; len(r.log.queue) > 0; {
			a := r.log.queue[0]
			if n += min(len(a.Append.Entries), 1); n > most {
				break
			}
			r.log.queue = r.log.queue[1:]
			err := r.log.write(a.Append)
			if err != nil {
				w.failedAt[id], most = w.step, math.MaxInt
			}
			r.core.AppendDone(a.ID, err)
			w.collect(r, first)
		}
	})
}

func (w *twins) load(id ReplicaID) {
	w.both(id, "loads", func(c *testCluster, r *testReplica, first bool) {
		for len(r.loads) > 0 {
			c.answerLoads(r)
			w.collect(r, first)
		}
	})
}

func (w *twins) propose(id ReplicaID, n int, acks Acks) {
	base, step := w.key, w.step
	w.key += uint64(n)
	w.both(id, "propose", func(_ *testCluster, r *testReplica, first bool) {
		if open, _ := r.core.Intake(); !open {
			return
		}
		var ps []*Proposal
		for i := range uint64(n) {
			data := fmt.Sprintf("%032d", base+i)
			ps = append(ps, &Proposal{Commands: []any{&toyPut{base + i, []byte(data)}}, Acks: acks, Done: func(o []Outcome) {
				if first && o[0].Err == nil {
					w.promises = append(w.promises, twinPromise{data, o[0].Result.(uint64), acks == AcksMemory, step})
				}
			}})
		}
		r.core.Propose(ps, 1000)
	})
}

func (w *twins) crash(id ReplicaID) {
	w.failedAt[id] = w.step
	fast, plain := w.side[0].replicas[id], w.side[1].replicas[id]
	fast.log.queue, fast.log.refused = nil, 0
	log := *fast.log
	log.entries, log.staged = maps.Clone(log.entries), maps.Clone(log.staged)
	plain.log, plain.fs = &log, fast.fs.Crash(1)
	w.both(id, "crash", func(c *testCluster, r *testReplica, _ bool) {
		r.loads = nil
		c.start(r)
	})
}

func (w *twins) tick(id ReplicaID) {
	w.both(id, "tick", func(_ *testCluster, r *testReplica, _ bool) { r.core.Tick() })
	w.both(id, "approach", func(_ *testCluster, r *testReplica, _ bool) {
		if w.target != nil {
			r.core.Approach(w.target)
		}
	})
}

func (w *twins) leader() ReplicaID {
	ids := w.side[0].order
	for _, i := range w.r.Perm(len(ids)) {
		if w.side[0].replicas[ids[i]].core.at.leads() {
			return ids[i]
		}
	}
	return ids[0]
}

func (w *twins) random(loss, trouble float64, burst int) {
	ids := w.side[0].order
	id := ids[w.r.IntN(len(ids))]
	switch kind := w.r.IntN(100); {
	case w.r.Float64() < trouble:
		w.trouble(id)
	case kind < 15:
		w.propose(w.leader(), 1+w.r.IntN(1+w.r.IntN(burst)), []Acks{AcksAll, AcksMemory}[w.r.IntN(2)])
	case kind < 60:
		w.link(id, 1+w.r.IntN(20*burst), loss)
	case kind < 82:
		w.disk(id, 1+w.r.IntN(8*burst))
	case kind < 88:
		w.load(id)
	default:
		w.tick(id)
	}
	later := w.later
	w.later = nil
	for _, fn := range later {
		fn()
	}
}

func (w *twins) trouble(id ReplicaID) {
	ids := w.side[0].order
	switch w.r.IntN(9) {
	case 0:
		w.crash(id)
	case 1:
		w.both(w.leader(), "transfer", func(_ *testCluster, r *testReplica, _ bool) { r.core.TransferLeader(id) })
	case 2:
		w.both(w.leader(), "read", func(_ *testCluster, r *testReplica, _ bool) { r.core.ReadIndex(func(error) {}) })
	case 3:
		w.both(w.leader(), "unreachable", func(_ *testCluster, r *testReplica, _ bool) { r.core.Unreachable(id) })
	case 4, 5:
		w.load(id)
		w.both(id, "snapshot", func(_ *testCluster, r *testReplica, _ bool) {
			r.sm.tiered = max(r.sm.tiered, min(r.core.at.hw, r.core.at.applied))
			r.core.RequestSnapshot()
		})
	case 6:
		w.both(id, "status", func(_ *testCluster, r *testReplica, _ bool) { r.core.Status() })
	case 7:
		if w.target != nil {
			w.target = slices.DeleteFunc(slices.Clone(ids), func(other ReplicaID) bool { return other == id })
		}
	case 8:
		for range 14 { // it has heard nothing for long
			w.tick(id)
		}
	}
}

func runTwins(t *testing.T, seed uint64, seen map[string]int) {
	w := &twins{t: t, r: rand.New(rand.NewPCG(seed, 7)), failedAt: map[ReplicaID]int{}, seen: seen}
	reader := crand.Reader
	crand.Reader = &w.dice
	defer func() { crand.Reader = reader }()
	n, stats := []int{3, 3, 5, 3, 1, 2}[seed%6], &Stats{}
	for i := range w.side {
		w.dice.b = 0
		w.side[i] = newTestCluster(t, n, func(o *Options) {
			o.ElectionTicks, o.PayloadBytes, o.CacheBytes, o.SnapshotMinBytes, o.Stats = 12, 60, 1, 1<<40, stats
			o.NoFastPath = i == 1
			if *twinLog {
				o.Logger = slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
			}
			if seed%5 < 2 {
				o.InSync = &InSyncOptions{}
			}
		})
		if seed%6 == 3 {
			w.target = []ReplicaID{1, 2, 9}
			w.side[i].start(w.side[i].add(9))
		}
	}
	loss, trouble, burst := []float64{0, 0, 0.002, 0.03}[w.r.IntN(4)], []float64{0.005, 0.02, 0.06}[w.r.IntN(3)], []int{2, 8, 40, 300}[w.r.IntN(4)]
	for w.step = 1; w.step < 2500 && w.key < 6000; w.step++ {
		w.random(loss, trouble, burst)
	}
	var last *testReplica
	for round := 0; last == nil; round++ {
		if round == 2000 {
			t.Fatalf("seed %d: no progress in the calm", seed)
		}
		for _, id := range w.side[0].order {
			w.link(id, math.MaxInt, 0)
			w.disk(id, math.MaxInt)
			w.load(id)
			w.tick(id)
			w.random(0, 0, 1)
			if r := w.side[0].replicas[id]; round > 60 && r.core.at.latestKnown() && r.core.at.hw == r.core.at.end {
				last = r
			}
		}
	}
	for _, p := range w.promises {
		failed := 0
		for _, at := range w.failedAt {
			if at >= p.step {
				failed++
			}
		}
		if kept := p.offset < uint64(len(w.history)) && w.history[p.offset] == p.data; !kept && (!p.memory || failed < 2) {
			t.Fatalf("seed %d: %+v is lost, and %d replicas have failed since", seed, p, failed)
		}
	}
	seen["acknowledged"] += len(w.promises)
	seen["terms"] += int(last.core.at.term)
	seen["promotions"] += int(stats.Promotions.Load())
	seen["bad messages"] += int(stats.BadMessages.Load())
}

// Under loss, duplicates, reordering, crashes, elections, transfers, changes of replicas, snapshots and bursts
// beyond unreplayedMax, a replica on the fast path stands after every input where the library alone stands.
func TestTwins(t *testing.T) {
	seen := map[string]int{}
	for seed := *twinFrom; seed < *twinFrom+*twinSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runTwins(t, seed, seen) })
	}
	t.Log(seen)
	if seen["on the fast path"] == 0 {
		t.Error("no input has taken the fast path")
	}
}
