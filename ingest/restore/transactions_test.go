package restore

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group"
	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// inputs is the topic from which the test's jobs read.
const inputs = "inputs"

// known are the topics of a group coordinator: inputs.
type known struct{}

func (known) Topic(name string) (group.Topic, bool) {
	if name == "outputs" {
		return group.Topic{Name: name, ID: [16]byte{1}, Partitions: 2}, true
	}
	return group.Topic{Name: inputs, ID: [16]byte{200}, Partitions: 1}, name == inputs
}
func (k known) TopicByID(id [16]byte) (group.Topic, bool) { return k.Topic(inputs) }
func (known) Names() []string                             { return []string{inputs} }
func (known) Deleted([16]byte) bool                       { return false }
func (known) Current() bool                               { return true }

// jobs read inputs and write each into partitions of two shards, exactly once, in a
// transaction that commits its offset, too. Some are aborted, and tried again.
type jobs struct {
	*former
	r      *rand.Rand
	topic  *metadata.Topic
	groups *group.Coordinator
	slot   uint64 // writes
	all    map[int64]*job
	now    int64
	behind int64 // what timestamps are, in ms

	slotShard, slotNumber uint32
	// position is what a job commits.
	position func(*job) (topic string, offset int64)
}

type job struct {
	number    uint64
	input     int64 // that comes next, from 1 on
	sequences map[int32]int32
	parts     []int32 // of the transaction under way
	ends      []func()
	wrote     map[int64][]int32 // by input, once it is committed: the partitions
}

func newJobs(t *testing.T, seed uint64) *jobs {
	f := newFormer(t)
	j := &jobs{former: f, r: rand.New(rand.NewPCG(seed, 1)), topic: f.topic("outputs", 1), all: map[int64]*job{}, now: time.Now().UnixMilli()}
	f.write(f.topic(inputs, 200), 0, 500) // more than they come to
	f.upload(1, true, false)
	f.upload(2, true, false)
	j.groups, j.slotShard, j.slotNumber = newGroups(j.now), 1, 5
	j.position = func(job *job) (string, int64) { return inputs, job.input }
	for id := range int64(3) {
		j.all[id+1] = &job{sequences: map[int32]int32{}, wrote: map[int64][]int32{}, input: 1}
	}
	return j
}

func newGroups(now int64) *group.Coordinator {
	groups := group.New(group.OptionsOf(nil), known{})
	groups.SetWall(now, now)
	groups.SetRoom(1 << 30)
	groups.Loaded(now)
	return groups
}

// ask calls the coordinator of groups, and keeps its records in the slot's shard.
func (j *jobs) ask(req kmsg.Request, number uint64) {
	j.t.Helper()
	answered := false
	j.groups.Handle(j.now, group.Call{Request: req, Transaction: number, Reply: func(kmsg.Response) { answered = true }})
	for _, w := range j.groups.Writes() {
		c := &partition.CoordinatorWrite{Slot: j.slotNumber, After: j.slot}
		for _, r := range w.Records {
			c.Records = append(c.Records, partition.CoordinatorRecord(r))
		}
		j.do(j.slotShard, c)
		j.slot++
		j.groups.Written(w.Number)
	}
	if !answered {
		j.t.Fatalf("no answer to %T", req)
	}
}

// step does the next thing in the life of one job.
func (j *jobs) step(id int64) {
	job := j.all[id]
	switch {
	case len(job.ends) > 0: // the markers, one at a time
		job.ends[0]()
		job.ends = job.ends[1:]
	case len(job.parts) == 0:
		job.number++
		job.parts = [][]int32{{0}, {1}, {0, 1}}[j.r.IntN(3)]
		for _, p := range job.parts {
			key := partition.Key{Topic: j.topic.ID, Partition: p}
			j.do(uint32(p+1), &partition.BeginTransaction{Key: key, ProducerID: id, Number: job.number})
			b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: id, Sequence: job.sequences[p]}})
			b.Add(j.now-j.behind, nil, fmt.Appendf(nil, "%d/%d", id, job.input))
			j.do(uint32(p+1), &partition.Produce{Key: key, Batch: b.Build()})
			job.sequences[p]++
		}
		req := kmsg.NewPtrTxnOffsetCommitRequest()
		req.Group, req.ProducerID, req.Generation, req.Version = fmt.Sprintf("g%d", id), id, -1, 3
		topic, offset := j.position(job)
		req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}}
		j.ask(req, job.number)
	default:
		number, parts, commit := job.number, job.parts, j.r.IntN(5) > 0
		if commit {
			job.wrote[job.input] = parts
			job.input++
		}
		for _, p := range parts {
			job.ends = append(job.ends, func() {
				j.do(uint32(p+1), &partition.EndTransaction{
					Key: partition.Key{Topic: j.topic.ID, Partition: p}, ProducerID: id, Number: number, Commit: commit, Partitions: uint32(len(parts)), Groups: 1,
				})
			})
		}
		job.ends = append(job.ends, func() {
			j.ask(&group.EndTransaction{EndTxnRequest: kmsg.EndTxnRequest{ProducerID: id, Commit: commit}, Group: fmt.Sprintf("g%d", id), Number: number}, 0)
		})
		j.r.Shuffle(len(job.ends), func(a, b int) { job.ends[a], job.ends[b] = job.ends[b], job.ends[a] })
		job.parts = nil
	}
}

// returned lists, by job, the inputs whose outputs a client that reads committed records
// sees in a partition of the plan.
func (j *jobs) returned(p *Plan, number int32) map[int64][]int64 {
	set := p.Shards[number].State
	v, _ := set.View(partition.Key{Topic: j.topic.ID, Partition: number})
	aborted := slices.Concat(j.shards[uint32(number+1)].aborted[j.topic.ID], v.Aborted(0, v.LogEnd))
	slices.SortFunc(aborted, func(a, b format.AbortedTransaction) int { return int(a.FirstOffset - b.FirstOffset) })
	seen, out := map[int64][]int64{}, map[int64]bool{}
	for _, e := range j.log(uint32(number+1), j.topic.ID) {
		if e.BaseOffset() >= v.LogEnd {
			break
		}
		for len(aborted) > 0 && aborted[0].FirstOffset <= e.BaseOffset() {
			out[aborted[0].ProducerID] = true
			aborted = aborted[1:]
		}
		id := e.ProducerID()
		if e.IsControl() {
			if m, err := partition.ReadMarker(e); err != nil {
				j.t.Fatal(err)
			} else if !m.Commit {
				delete(out, id)
			}
		} else if !out[id] {
			err := batch.Iterate(e, func(r batch.Record) bool {
				var producer int64
				var n int64
				fmt.Sscanf(string(r.Value), "%d/%d", &producer, &n)
				seen[id] = append(seen[id], n)
				return true
			})
			j.must(err)
		}
	}
	return seen
}

// log are the batches of a shard's partition of a topic, by offset.
func (f *former) log(id uint32, topic metadata.TopicID) (list []batch.Batch) {
	m := f.shards[id]
	for _, index := range slices.Sorted(maps.Keys(m.written)) {
		for _, b := range m.written[index] {
			if b.topic == topic {
				list = append(list, b.Batch)
			}
		}
	}
	return list
}

// TestTransactionsReturnWhole: whatever moment each shard was stored at, of each
// transaction everything returns or nothing, and each job goes on behind the last that did.
func TestTransactionsReturnWhole(t *testing.T) {
	for seed := range uint64(200) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			j := newJobs(t, seed)
			j.cut()
			for range 20 + j.r.IntN(150) {
				switch n := j.r.IntN(30); {
				case n == 0:
					j.cut()
				case n < 3:
					j.seal(uint32(n))
				default:
					j.step(1 + int64(j.r.IntN(3)))
				}
			}
			j.check(t, time.Time{})
		})
	}
}

// TestTransactionsOfALongLife: the same holds where the search for halves begins in the middle
// of the cluster's life, and what was committed long before its end returns.
func TestTransactionsOfALongLife(t *testing.T) {
	for name, c := range map[string]struct {
		uploads [2]int // seconds between those of each shard
		cuts    int    // seconds between them
		kept    uint64 // so many cuts at most
		behind  int64  // what records' timestamps are, in ms
		lost    int    // seconds at most
	}{
		"as by default":     {[2]int{30, 35}, 60, 99, 0, 240},
		"rare uploads":      {[2]int{30, 800}, 60, 99, 0, 1000},
		"many cuts":         {[2]int{30, 200}, 10, 999, 0, 600},
		"no old cut":        {[2]int{30, 35}, 60, 4, 0, 240},
		"events of old age": {[2]int{30, 1300}, 60, 99, 48 * 3_600_000, 1500},
	} {
		for seed := range uint64(3) {
			t.Run(fmt.Sprint(name, " ", seed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					j := newJobs(t, seed)
					j.behind = c.behind
					end, safe := 1800+100*int(seed), int64(0)
					for at := 0; at < end; at += 5 {
						j.now = (<-time.After(5 * time.Second)).UnixMilli()
						for range 5 {
							j.step(1 + int64(j.r.IntN(2)))
						}
						for i, every := range c.uploads {
							if at%every == 5 {
								j.seal(uint32(i + 1))
							}
						}
						if at%c.cuts == 0 {
							j.cut()
						}
						if at < end-c.lost {
							safe = j.all[1].input - 1
						}
					}
					for n := uint64(1); n+c.kept <= j.cuts; n++ {
						_, err := j.store.Delete(t.Context(), []string{format.CutKey(cluster, n)})
						j.must(err)
					}
					if at := j.check(t, time.Time{})["g1"]; at < safe {
						t.Errorf("job 1 goes on behind %d, and had committed %d when there were %d s to go", at, safe, c.lost)
					}
					j.check(t, time.Now().Add(-70*time.Second))
				})
			})
		}
	}
}

// seal uploads what a shard has, if anything.
func (j *jobs) seal(id uint32) {
	if r, ok := j.shards[id].set.Seal(1 << 40); ok && len(r.Partitions) > 0 {
		j.upload(id, true, false)
	}
}

// check compares the outputs that a restore brings back with the groups' offsets, and returns those.
func (j *jobs) check(t *testing.T, to time.Time) map[string]int64 {
	p := looked(t, j.store, to)
	seen := []map[int64][]int64{j.returned(p, 0), j.returned(p, 1)}
	offsets := committed(p)
	for id, job := range j.all {
		for n := int64(1); n <= job.input; n++ {
			returns := 0
			for i := range seen {
				if slices.Contains(seen[i][id], n) {
					returns++
				}
			}
			want := 0
			if n <= offsets[fmt.Sprintf("g%d", id)] {
				want = len(job.wrote[n])
				if want == 0 {
					t.Errorf("job %d goes on behind input %d, of which it has committed nothing", id, n)
				}
			}
			if returns != want {
				t.Errorf("job %d goes on behind %d: of input %d the outputs in %d partitions return, expected %d", id, offsets[fmt.Sprintf("g%d", id)], n, returns, want)
			}
		}
	}
	return offsets
}

// committed are the groups' offsets of inputs in a plan.
func committed(p *Plan) map[string]int64 {
	c := group.New(group.OptionsOf(nil), known{})
	for key, value := range p.Shards[0].State.Slot(5).All() {
		_ = c.Load(key, value)
	}
	c.Loaded(0)
	found := map[string]int64{}
	for id := range 3 {
		name := fmt.Sprintf("g%d", id+1)
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Version = 8
		req.Groups = []kmsg.OffsetFetchRequestGroup{{Group: name}}
		c.Handle(0, group.Call{Request: req, Reply: func(r kmsg.Response) {
			for _, t := range r.(*kmsg.OffsetFetchResponse).Groups[0].Topics {
				found[name] = t.Partitions[0].Offset
			}
		}})
	}
	return found
}

// TestTransactionalIdsBeginAnew: what a slot has of transactional ids is fenced.
func TestTransactionalIdsBeginAnew(t *testing.T) {
	f := newFormer(t)
	f.do(1, &partition.CoordinatorWrite{Slot: journal.FirstTransactions, Records: []partition.CoordinatorRecord{{Key: "no record of ours", Value: []byte("x")}}})
	f.cut()
	p := looked(t, f.store, time.Time{})
	if n := p.Shards[0].State.Slot(journal.FirstTransactions).Len(); n != 1 {
		t.Errorf("a record that cannot be read is the coordinator's to name: %d are left", n)
	}
}

// A transaction with offsets in two slots, of which the cut has one, lacks a part.
func TestTransactionLacksOneOfItsGroups(t *testing.T) {
	j := newJobs(t, 0)
	j.step(1)
	j.cut()
	parts := j.all[1].parts
	for _, p := range parts {
		j.do(uint32(p+1), &partition.EndTransaction{
			Key: partition.Key{Topic: j.topic.ID, Partition: p}, ProducerID: 1, Number: 1, Commit: true, Partitions: uint32(len(parts)), Groups: 2,
		})
		j.seal(uint32(p + 1))
	}
	j.check(t, time.Time{}) // to the job it is not committed
}

// A marker that two leaders have uploaded does not make up for one that is lost.
func TestAMarkerInTwoSegmentsCountsOnce(t *testing.T) {
	j := newJobs(t, 0)
	j.cut()
	for p := range int32(2) {
		key := partition.Key{Topic: j.topic.ID, Partition: p}
		b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 1}})
		j.do(uint32(p+1), &partition.BeginTransaction{Key: key, ProducerID: 1, Number: 1})
		j.do(uint32(p+1), &partition.Produce{Key: key, Batch: b.Add(j.now, nil, []byte("1/1")).Build()})
		j.seal(uint32(p + 1))
		j.do(uint32(p+1), &partition.EndTransaction{Key: key, ProducerID: 1, Number: 1, Commit: true, Partitions: 2})
	}
	j.upload(1, false, false)
	j.shards[1].term++
	j.upload(1, true, false)
	if seen := j.returned(looked(t, j.store, time.Time{}), 0); len(seen) > 0 {
		t.Errorf("half a transaction returns: %v", seen)
	}
}

// A transaction may commit offsets several times. A snapshot between two of them has offsets that fit only a part of its records.
func TestOffsetsOfAnUnendedTransactionMayNotBeItsLast(t *testing.T) {
	for name, rewound := range map[string]bool{"in the newest snapshot": false, "in the snapshot that a slot goes back to": true} {
		t.Run(name, func(t *testing.T) {
			j := newJobs(t, 0)
			j.cut()
			job, key := j.all[1], partition.Key{Topic: j.topic.ID, Partition: 1}

			begin := func() {
				job.number++
				j.do(2, &partition.BeginTransaction{Key: key, ProducerID: 1, Number: job.number})
			}
			process := func() {
				b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 1, Sequence: job.sequences[1]}})
				j.do(2, &partition.Produce{Key: key, Batch: b.Add(j.now, nil, fmt.Appendf(nil, "1/%d", job.input)).Build()})

				req := kmsg.NewPtrTxnOffsetCommitRequest()
				req.Group, req.ProducerID, req.Generation, req.Version = "g1", 1, -1, 3
				req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: inputs, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: job.input, LeaderEpoch: -1}}}}
				j.ask(req, job.number)

				job.wrote[job.input] = []int32{1}
				job.sequences[1]++
				job.input++
			}
			commit := func() {
				j.do(2, &partition.EndTransaction{Key: key, ProducerID: 1, Number: job.number, Commit: true, Partitions: 1, Groups: 1})
				j.ask(&group.EndTransaction{EndTxnRequest: kmsg.EndTxnRequest{ProducerID: 1, Commit: true}, Group: "g1", Number: job.number}, 0)
			}

			begin()
			process()
			j.cut()
			process()
			commit()
			j.seal(2)

			if rewound { // The group has heard of the next transaction, whose records are not uploaded.
				begin()
				process()
				commit()
				j.cut()
			}
			j.check(t, time.Time{})
		})
	}
}

// Without its offsets, a transaction that commits at the promoted site would have its inputs processed twice.
func TestOnlyAPlannedPromotionKeepsTheOffsetsOfAnOpenTransaction(t *testing.T) {
	const token = 7

	j := newJobs(t, 0)
	j.step(1)
	for _, id := range []uint32{1, 2} {
		j.seal(id)
		j.do(id, &partition.Close{Token: token})
	}
	j.cut()

	for planned, o := range map[bool]Options{true: {closedFor: token}, false: {unknownLives: livesSinceCopy}} {
		o.Store, o.Say = j.store, t.Logf
		p, err := Look(t.Context(), o)
		j.must(err)

		if kept := slotTold(p.Shards[0].State.Slot(j.slotNumber).All()).pending[name{1, 1}]; kept != planned {
			t.Errorf("planned: %t, but the offsets are kept: %t", planned, kept)
		}
	}
}

// Each transaction has ended before the baseline, but not in the snapshot of its group's slot.
func TestAnOldTransactionWithPendingOffsetsIsAbortedWholeOrNotAtAll(t *testing.T) {
	n := name{producer: 1, number: 1}

	for about, c := range map[string]struct {
		fate    fate
		returns bool
	}{
		"all its markers are seen":        {fate{partitions: 2, stored: 2, groups: 1}, false},
		"slots may have forgotten it":     {fate{partitions: 2, stored: 2, groups: 1, old: true}, false},
		"a marker lies before the search": {fate{partitions: 2, stored: 1, groups: 1}, true},
	} {
		w := &rewinding{
			h:     &halves{fates: map[name]*fate{n: &c.fate}, safe: map[int64]uint64{n.producer: n.number}, from: map[int64]uint64{}},
			slots: map[slotAt]*slotTells{{}: {pending: map[name]bool{n: true}}},
		}

		if err := w.compare(t.Context(), &baseline{}); err != nil || w.h.whole(n) != c.returns {
			t.Errorf("%s: expected it to return: %t, found %t and the error %v", about, c.returns, w.h.whole(n), err)
		}
	}
}
