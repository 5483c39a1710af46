package restore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
	"thermocline/wal/vfs"
)

func pass(d time.Duration) { <-time.After(d) }

// add writes one batch to a partition.
func (f *former) add(id uint32, k partition.Key, records int) {
	f.t.Helper()
	b := batch.NewBuilder(batch.BuilderOptions{})
	for range records {
		b.Add(time.Now().UnixMilli(), nil, nil)
	}
	f.do(id, &partition.Produce{Key: k, Batch: b.Build()})
}

// checkpoint writes the next one, in which the stale shards keep their last snapshots. It returns a
// time at which it is the newest.
func (f *former) checkpoint(stale ...uint32) time.Time {
	f.t.Helper()
	ctx := f.t.Context()
	f.cut()
	if len(stale) > 0 {
		before, err := archive.ReadCut(ctx, f.store, cluster, f.cuts-1)
		f.must(err)
		c, err := archive.ReadCut(ctx, f.store, cluster, f.cuts)
		f.must(err)
		for _, id := range stale {
			f.lose(c.Snapshots[id-1].Object.Key())
			c.Snapshots[id-1] = before.Snapshots[id-1]
		}
		f.lose(strings.TrimPrefix(format.CutKey(cluster, f.cuts), cluster+"/"))
		_, err = archive.WriteCut(ctx, f.store, c)
		f.must(err)
	}
	at := time.Now()
	pass(time.Second)
	return at
}

// lose deletes an object below the cluster's prefix.
func (f *former) lose(key string) {
	f.t.Helper()
	_, err := f.store.Delete(f.t.Context(), []string{format.ObjectKey(cluster, key)})
	f.must(err)
}

// loseSnapshot deletes the snapshot that the newest checkpoint has of a shard.
func (f *former) loseSnapshot(id uint32) {
	f.t.Helper()
	cuts, err := archive.Cuts(f.t.Context(), f.store, cluster)
	f.must(err)
	c, err := archive.ReadCut(f.t.Context(), f.store, cluster, cuts[0].Number)
	f.must(err)
	f.lose(c.Snapshots[id-1].Object.Key())
}

// copied is a copy of the bucket, made a day later.
func (f *former) copied() object.Store { return f.copiedAfter(24 * time.Hour) }

func (f *former) copiedAfter(delay time.Duration) object.Store {
	f.t.Helper()
	pass(delay)
	ctx, to := f.t.Context(), memory.New(memory.Options{})
	var list []object.Info
	f.must(archive.ListAll(ctx, f.store, "", "", func(i object.Info) { list = append(list, i) }))
	for _, i := range list {
		p := make([]byte, i.Size)
		f.must(readFull(ctx, f.store, i.Key, 0, p))
		f.must(to.Put(ctx, i.Key, bytes.NewReader(p), object.PutOptions{CRC32C: object.CRC32C(p)}))
	}
	return to
}

// remove deletes a topic from the metadata and the shards.
func (f *former) remove(t *metadata.Topic) {
	f.t.Helper()
	_, _, err := metadata.DeleteTopic(f.t.Context(), f.meta, t.Name, t.ID)
	f.must(err)
	for _, s := range t.Shards {
		f.do(uint32(s), &partition.ForgetTopic{Topic: t.ID})
		f.must(metadata.ReleaseDeleted(f.t.Context(), f.meta, t.ID, s))
	}
}

// moveSteps take partition 0 of a topic, and slot 0, from one shard to the other. They upload what it has.
func (f *former) moveSteps(t *metadata.Topic, from, to uint32) []func() {
	k, out, in := partition.Key{Topic: t.ID}, partition.Transfer{Shard: to, Number: 1}, partition.Transfer{Shard: from, Number: 1}
	return []func(){
		func() {
			f.do(from, &partition.Freeze{To: to, EpochStep: partition.EpochMargin, Keys: []partition.Key{k}, Slots: []uint32{0}})
			if _, tail := f.shards[from].set.SealPending(); tail {
				f.upload(from, true, false)
			}
		},
		func() {
			parcel, err := partition.MovesOf(f.shards[from].set).Parcel(out)
			f.must(err)
			f.do(to, &partition.Adopt{Transfer: in, Parcel: parcel})
		},
		func() { f.do(from, &partition.Decide{Transfer: out, Give: true}) },
		func() { f.do(to, &partition.Conclude{Transfer: in, Given: true}) },
		func() {
			_, err := metadata.UpdateTopic(f.t.Context(), f.meta, t.Name, func(row *metadata.Topic) error {
				row.Moved(0, metadata.ShardID(to), int32(to)*partition.EpochMargin)
				return nil
			})
			f.must(err)
			f.do(from, &partition.Depart{Transfer: out})
		},
	}
}

func (f *former) move(t *metadata.Topic, from, to uint32) {
	for _, step := range f.moveSteps(t, from, to) {
		step()
	}
}

// bounds are the offsets with which a topic's partition 0 returns, from the shard that its row names.
func bounds(t *testing.T, p *Plan, name string) [2]int64 {
	t.Helper()
	i := slices.IndexFunc(p.Topics, func(t *metadata.Topic) bool { return t.Name == name })
	if i < 0 {
		t.Fatalf("topic %s does not return", name)
	}
	v, _ := p.Shards[p.Topics[i].Shards[0]-1].State.View(partition.Key{Topic: p.Topics[i].ID})
	for _, s := range p.Shards {
		var image bytes.Buffer
		if err := errors.Join(s.State.Image().Encode(&image), partition.NewSet(partition.Options{Shard: s.ID}).Restore(&image)); err != nil {
			t.Fatalf("no broker could begin with shard %d: %v", s.ID, err)
		}
	}
	return [2]int64{v.LogStart, v.LogEnd}
}

// Whichever step of a move each shard's snapshot is from, a partition returns with its history: for
// restores and replays alike, and from a copy of the bucket.
func TestEveryMomentOfAMove(t *testing.T) {
	for stale := range uint32(3) {
		for step := range 5 {
			synctest.Test(t, func(t *testing.T) {
				f := newFormer(t)
				topic := f.topic("t", 1)
				k := partition.Key{Topic: topic.ID}
				f.add(1, k, 100)
				f.upload(1, true, false)
				f.add(2, partition.Key{Topic: topic.ID, Partition: 1}, 1) // shares a segment with what follows the move
				f.checkpoint()
				var at time.Time
				for i, do := range f.moveSteps(topic, 1, 2) {
					if i == step {
						at = f.checkpoint([]uint32{stale}[:min(stale, 1)]...)
					}
					if i == 0 {
						f.add(1, k, 10)
					}
					do()
				}
				f.add(2, k, 5)
				f.upload(2, true, false)
				f.checkpoint()
				for _, store := range []object.Store{f.store, f.copied()} {
					p := looked(t, store, at)
					read, err := Read(t.Context(), Options{Store: store, To: at}, 0)
					f.must(err)
					if got := bounds(t, p, "t"); got[0] != 0 || got[1] < 100 || len(p.Gaps) > 0 || got != bounds(t, read, "t") {
						t.Errorf("before step %d, shard %d stale: a restore has %v, a replay %v, gaps %v", step, stale, got, bounds(t, read, "t"), p.Gaps)
					}
				}
			})
		}
	}
}

// The source has let go of a partition and a slot, and the only snapshot of the target that has them is lost.
func TestLostSnapshotAfterAMove(t *testing.T) {
	for _, back := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := newFormer(t)
			topic := f.topic("t", 1)
			k, owner, want := partition.Key{Topic: topic.ID}, uint32(2), int64(100)
			f.add(1, k, 100)
			f.do(1, &partition.CoordinatorWrite{Records: []partition.CoordinatorRecord{{Key: "offset", Value: []byte("1")}}})
			f.checkpoint()
			f.move(topic, 1, 2)
			if back {
				f.add(2, k, 10)
				f.move(topic, 2, 1)
				f.add(1, k, 1)
				f.upload(1, true, false)
				owner, want = 1, 111
			}
			f.checkpoint()
			f.loseSnapshot(owner)
			p := looked(t, f.store, time.Time{})
			ofRecords := slices.ContainsFunc(p.Gaps, func(g Gap) bool { return !strings.Contains(g.Reason, "returns from an older snapshot") })
			if got := bounds(t, p, "t"); got != [2]int64{0, want} || ofRecords || p.Shards[0].State.Slot(0).Len() != 1 {
				t.Errorf("back %v: offsets %v, gaps %v, %d records in the slot", back, got, p.Gaps, p.Shards[0].State.Slot(0).Len())
			}
		})
	}
}

// Shard 1 is to go back with shard 2, and has lost that snapshot too. So it takes one that no checkpoint names yet.
func TestAShardThatHasNoOlderSnapshotIsNotSentBackAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		moved, other := f.topic("t", 1), f.topic("u", 2)
		f.write(moved, 0, 10)
		f.checkpoint()
		f.loseSnapshot(1)

		f.move(moved, 1, 2)
		f.checkpoint()
		f.add(1, partition.Key{Topic: other.ID}, 1)
		f.add(2, partition.Key{Topic: moved.ID}, 1)
		f.checkpoint(2)
		f.loseSnapshot(2)

		f.add(1, partition.Key{Topic: other.ID}, 1)
		newest := &Shard{ID: 1, State: f.shards[1].set, at: partition.Beginning{Index: f.shards[1].index, Term: f.shards[1].term}}
		_, err := newest.put(t.Context(), f.store, cluster, vfs.NewMem(1))
		f.must(err)

		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()

		var lines atomic.Int64
		endALoop := func(string, ...any) {
			if lines.Add(1) > 100 {
				cancel()
			}
		}
		if _, err = Look(ctx, Options{Store: f.store, Say: endALoop}); !errors.Is(err, object.ErrNotFound) || ctx.Err() != nil {
			t.Errorf("expected a refusal for a lost snapshot, found %v after %d lines", err, lines.Load())
		}
	})
}

// The source's last segment is lost, and the target's segments go on behind it.
func TestHistoryOutweighsWhatFollowsAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		topic := f.topic("t", 1)
		k := partition.Key{Topic: topic.ID}
		f.add(1, k, 100)
		f.upload(1, true, false)
		f.checkpoint()
		f.add(1, k, 10)
		last := f.upload(1, true, false)
		f.move(topic, 1, 2)
		f.add(2, k, 5)
		f.upload(2, true, false)
		if got := bounds(t, looked(t, f.store, time.Time{}), "t"); got != [2]int64{0, 115} {
			t.Errorf("without a loss: %v", got)
		}
		f.lose(last)
		p := looked(t, f.store, time.Time{})
		if got := bounds(t, p, "t"); got != [2]int64{0, 100} || !slices.Equal(gapsOf(p, "t", 0), [][2]int64{{100, 115}}) {
			t.Errorf("offsets %v, gaps %v", got, p.Gaps)
		}
	})
}

func gapsOf(p *Plan, topic string, number int32) (list [][2]int64) {
	for _, g := range p.Gaps {
		if g.Topic == topic && g.Partition == number {
			list = append(list, [2]int64{g.From, g.To})
		}
	}
	return list
}

// Three topics have a name, one after the other, and the snapshots know none or only the first.
func TestTheTopicThatHadTheName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		other, times := f.topic("other", 9), map[int64]time.Time{}
		topic := f.topic("t", 3)
		f.write(topic, 0, 1)
		f.write(other, 0, 1)
		times[1] = f.checkpoint()
		for records, id := range []byte{2, 1, 4} {
			f.remove(topic)
			topic = f.topic("t", id)
			if id == 1 {
				f.checkpoint(1, 2)
			}
			f.write(topic, 0, 10*(records+1))
			if id == 2 { // in one segment with the records that the first snapshots know
				f.write(other, 1, 1)
			}
			f.upload(1, true, false)
			f.upload(2, true, false)
			p := looked(t, f.store, time.Time{})
			if got := bounds(t, p, "t"); got[1] != int64(10*(records+1)) || len(p.Topics) != 2 || len(p.Gaps) > 0 {
				t.Errorf("topic %d: offsets %v, %d topics, gaps %v", id, got, len(p.Topics), p.Gaps)
			}
		}
		if p := looked(t, f.store, times[1]); p.Topics[1].ID != (metadata.TopicID{3}) || len(p.deleted) > 0 {
			t.Errorf("before the first deletion: %+v, deleted %v", p.Topics[1], p.deleted)
		}
	})
}

// A topic that came and went between the snapshots and the checkpoint stays deleted.
func TestShortLivedTopicStaysDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		f.checkpoint()
		topic := f.topic("t", 1)
		f.checkpoint(1, 2)
		f.write(topic, 0, 1)
		f.upload(1, true, false)
		f.remove(topic)
		f.checkpoint(1, 2)
		if p := looked(t, f.store, time.Time{}); len(p.Topics) > 0 || len(p.Gaps) > 0 {
			t.Errorf("topics %v, gaps %v", p.Topics, p.Gaps)
		}
	})
}

// Each life's producer ids are its own, whatever it is restored to, and if the last one's snapshots are lost.
func TestLivesShareNoProducerIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		early := f.checkpoint()
		for range 3 {
			f.do(1, &partition.AllocateProducerIDs{Count: partition.MaxProducerIDs})
		}
		f.checkpoint()
		used := int64(3 * partition.MaxProducerIDs)
		for life := range 3 {
			p := looked(t, f.store, early)
			first := partition.StoredOf(p.Shards[0].State).ProducerIDs()
			if first < used+Above {
				t.Errorf("life %d begins at producer id %d, and the one before it at or below %d", life, first, used)
			}
			f.must(p.Carry(t.Context(), Options{Store: f.store, Say: t.Logf}, 0))
			if used = first; life == 1 {
				f.loseSnapshot(1)
			}
		}
	})
}

// Another tool has copied the store. The original is restored and lost, and then the copy is restored.
func TestRestoresOfOneStateShareNoProducerIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		early := f.checkpoint()
		f.checkpoint()

		for _, to := range []time.Time{{}, early} {
			first := func() int64 { return partition.StoredOf(looked(t, f.store, to).Shards[0].State).ProducerIDs() }
			if one, other := first(), first(); one == other {
				t.Errorf("to %v: expected two restores to begin at different producer ids, found %d twice", to, one)
			}
		}
	})
}

// omitting is a store whose listings leave keys out.
type omitting struct {
	object.Store
	// omit is asked with the listing's prefix, the key, and how many were listed before it.
	omit func(prefix, key string, before int) bool
}

// List implements object.Store.
func (s omitting) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	n := 0
	return s.Store.List(ctx, prefix, after, func(i object.Info) bool {
		if s.omit(prefix, i.Key, n) {
			return true
		}
		n++
		return fn(i)
	})
}

// sixSegments has a checkpoint after each of the first three segments, of ten records each.
func sixSegments(t *testing.T) (f *former, keys []string, times []time.Time) {
	f = newFormer(t)
	k := partition.Key{Topic: f.topic("t", 1).ID}
	for i := range 6 {
		f.add(1, k, 10)
		if keys = append(keys, f.upload(1, true, false)); i < 3 {
			times = append(times, f.checkpoint())
		}
	}
	return f, keys, times
}

func TestListingsThatLeaveOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, keys, times := sixSegments(t)
		cases := map[string]func(prefix, key string, before int) bool{
			"all but the first key": func(_, _ string, before int) bool { return before > 0 },
			"all checkpoints":       func(_, key string, _ int) bool { return strings.Contains(key, "/cuts/") },
			"all segments": func(prefix, key string, _ int) bool {
				return strings.HasSuffix(prefix, "/") && strings.HasSuffix(key, ".seg")
			},
		}
		for n := range uint64(3) {
			cases[fmt.Sprint("checkpoint ", n+1)] = func(_, key string, _ int) bool { return key == format.CutKey(cluster, n+1) }
		}
		for _, hidden := range keys {
			cases[hidden] = func(prefix, key string, _ int) bool {
				return strings.HasSuffix(prefix, "/") && strings.HasSuffix(key, hidden)
			}
		}
		for name, omit := range cases {
			for i, at := range append(times, time.Time{}) {
				p := looked(t, omitting{f.store, omit}, at)
				if got, want := bounds(t, p, "t")[1], []int64{10, 20, 30, 60}[i]; got != want || len(p.Gaps) > 0 || p.next != 4 {
					t.Errorf("without %s: the log ends at %d, expected %d; gaps %v, next checkpoint %d", name, got, want, p.Gaps, p.next)
				}
			}
		}
	})
}

// Whichever segment is lost or cut short, the gap names its records, and all others that do not return.
func TestEachLostSegmentIsNamed(t *testing.T) {
	for lost, want := range [][2]int64{{0, 10}, {10, 20}, {20, 30}, {30, 60}, {40, 60}, {50, 50}} {
		for _, short := range []bool{true, false}[:min(2, 6-lost)] { // of the last one nothing tells once it is gone
			synctest.Test(t, func(t *testing.T) {
				f, keys, _ := sixSegments(t)
				if f.lose(keys[lost]); short {
					f.put(keys[lost], []byte("cut short"))
				}
				p := looked(t, f.store, time.Time{})
				if got := gapsOf(p, "t", 0); !slices.Equal(got, [][2]int64{want}) {
					t.Errorf("segment %d: expected the gap %v, found %v", lost, want, p.Gaps)
				}
				if got := ends(t, p, f.store)["t/0"]; got[0]+got[1] != max(want[1], min(got[0], 60)) {
					t.Errorf("segment %d: the log ends at %d, and %d are missing", lost, got[0], got[1])
				}
			})
		}
	}
}

// A snapshot that no checkpoint names yet leads past a lost segment.
func TestNewerSnapshotLeadsPastAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, keys, _ := sixSegments(t)
		f.write(f.topic("new", 2), 0, 1)
		f.upload(1, true, false)
		f.checkpoint()
		f.lose(strings.TrimPrefix(format.CutKey(cluster, f.cuts), cluster+"/"))
		f.lose(keys[3])
		p := looked(t, f.store, time.Time{})
		if got := bounds(t, p, "t"); got[1] != 60 || bounds(t, p, "new")[1] != 1 || !slices.Equal(gapsOf(p, "t", 0), [][2]int64{{30, 40}}) {
			t.Errorf("offsets %v, gaps %v", got, p.Gaps)
		}
	})
}

// Records that a past moment's snapshot knows were uploaded later, as a later snapshot tells.
func TestLostSegmentOfAPastMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		f.add(1, partition.Key{Topic: f.topic("t", 1).ID}, 10)
		at := f.checkpoint()
		if p := looked(t, f.store, at); len(p.Gaps) > 0 {
			t.Errorf("what was never uploaded is no gap: %v", p.Gaps)
		}
		f.lose(f.upload(1, true, false))
		f.checkpoint()
		if p := looked(t, f.store, at); !slices.Equal(gapsOf(p, "t", 0), [][2]int64{{0, 10}}) {
			t.Errorf("gaps %v", p.Gaps)
		}
	})
}

// No later checkpoint tells that the tail of the moment was uploaded. The records behind a move do.
func TestLostSegmentOfAPastMomentBeforeAMoveBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		topic, other := f.topic("t", 1), f.topic("u", 2)
		k := partition.Key{Topic: topic.ID}

		f.write(topic, 0, 100)
		f.upload(1, true, false)
		f.upload(2, true, false)
		f.move(topic, 1, 2)
		f.checkpoint()

		f.add(2, k, 10)
		f.add(1, partition.Key{Topic: other.ID}, 1)
		at := f.checkpoint()

		tail := f.upload(2, true, false)
		f.move(topic, 2, 1)
		f.add(1, k, 5)
		f.upload(1, true, false)
		f.lose(tail)

		if p := looked(t, f.store, at); len(gapsOf(p, "t", 0)) != 1 {
			t.Errorf("expected a gap in t/0, found %v", p.Gaps)
		}
	})
}

func TestBucketWithoutItsMarker(t *testing.T) {
	f := newFormer(t)
	kept := f.topic("kept", 1)
	f.write(kept, 0, 2)
	f.upload(1, true, false)
	f.upload(2, true, false)
	f.cut()
	was, err := marker.Read(t.Context(), f.store)
	f.must(err)
	_, err = f.store.Delete(t.Context(), []string{format.MarkerKey})
	f.must(err)
	if err := waits(t, f.store); !errors.Is(err, marker.ErrOtherStore) {
		t.Fatalf("a new cluster is founded in it: %v", err)
	}
	f.must(looked(t, f.store, time.Time{}).Carry(t.Context(), Options{Store: f.store, Say: t.Logf}, 0))
	if now, err := marker.Read(t.Context(), f.store); now != was {
		t.Errorf("expected the marker %+v, found %+v (%v)", was, now, err)
	}
	founded(t, f.store, kept)
}

// both commits a transaction of producer 1 in both shards.
func (j *jobs) both(number uint64) {
	j.t.Helper()
	j.commitIn(1, partition.Key{Topic: j.topic.ID}, number)
	j.commitIn(2, partition.Key{Topic: j.topic.ID, Partition: 1}, number)
}

// commitIn commits one of the two parts of a transaction of producer 1.
func (j *jobs) commitIn(id uint32, k partition.Key, number uint64) {
	j.t.Helper()
	b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 1, Sequence: int32(number) - 1}})
	b.Add(1, nil, fmt.Appendf(nil, "1/%d", number))
	j.do(id, &partition.BeginTransaction{Key: k, ProducerID: 1, Number: number})
	j.do(id, &partition.Produce{Key: k, Batch: b.Build()})
	j.do(id, &partition.EndTransaction{Key: k, ProducerID: 1, Number: number, Commit: true, Partitions: 2})
}

// open begins a transaction of producer 1 in shard 2, with some batches.
func (j *jobs) open(number uint64, batches int32) {
	j.t.Helper()
	k := partition.Key{Topic: j.topic.ID, Partition: 1}
	j.do(2, &partition.BeginTransaction{Key: k, ProducerID: 1, Number: number})

	for i := range batches {
		b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 1, Sequence: int32(number) - 1 + i}})
		b.Add(1, nil, fmt.Appendf(nil, "1/%d", number))
		j.do(2, &partition.Produce{Key: k, Batch: b.Build()})
	}
}

// Ten transactions are in the store. Whatever follows, and in a copy of the bucket, these return, and
// no half of another one.
func TestTransactionsLongBeforeTheCheckpoint(t *testing.T) {
	idle := func(j *jobs, stale ...uint32) (at time.Time) {
		for range 12 {
			pass(10 * time.Minute)
			at = j.checkpoint(stale...)
		}
		return at
	}

	third := partition.Key{Topic: metadata.TopicID{200}} // of the inputs, in shard 1

	// Shard 2 is dead, and a segment of shard 1 is gone, so that the baseline moves past the markers before it.
	mergeLater := func(j *jobs) time.Time {
		j.seal(1)
		j.add(1, third, 1)
		j.lose(j.upload(1, true, false))
		j.checkpoint(2)
		return time.Time{}
	}

	for name, c := range map[string]struct {
		story func(j *jobs, segments []string) time.Time
		want  [2]int
	}{
		"segments were merged away": {func(j *jobs, segments []string) time.Time {
			j.lose(segments[0])
			j.lose(segments[8])
			return time.Time{}
		}, [2]int{10, 10}},
		"the last one was merged away, and the next is open": {func(j *jobs, segments []string) time.Time {
			j.lose(segments[9])
			j.open(11, 1)
			j.seal(2)
			j.checkpoint()
			return time.Time{}
		}, [2]int{10, 10}},
		"the last one was merged away, and the next opens after the snapshot": {func(j *jobs, segments []string) time.Time {
			j.lose(segments[9])
			j.open(11, 1)
			j.seal(2)
			return time.Time{}
		}, [2]int{10, 10}},
		"the last one was merged away, and another client's record is lost": {func(j *jobs, segments []string) time.Time {
			j.lose(segments[9])
			j.add(2, partition.Key{Topic: j.topic.ID, Partition: 1}, 1)
			j.checkpoint()
			return time.Time{}
		}, [2]int{10, 10}},
		"the last one was merged away, and the producer's newest batches are lost": {func(j *jobs, segments []string) time.Time {
			j.lose(segments[9])
			j.open(11, 6)
			j.checkpoint()
			return time.Time{}
		}, [2]int{10, 10}},
		"a marker was merged away, and its topic deleted": {func(j *jobs, _ []string) time.Time {
			brief := j.former.topic("brief", 3)
			k := partition.Key{Topic: brief.ID, Partition: 1}
			j.commitIn(1, partition.Key{Topic: j.topic.ID}, 11)
			j.commitIn(2, k, 11)
			j.seal(1)
			j.lose(j.upload(2, true, false))
			j.checkpoint()
			j.remove(brief)
			j.checkpoint()
			return time.Time{}
		}, [2]int{11, 10}},
		"a shard dies that seemed idle": {func(j *jobs, _ []string) time.Time {
			idle(j)
			j.both(11)
			j.seal(1)
			idle(j, 2)
			return time.Time{}
		}, [2]int{10, 10}},
		"a shard dies that seemed idle, and the other partition was trimmed": {func(j *jobs, _ []string) time.Time {
			j.do(1, &partition.DeleteRecords{Key: partition.Key{Topic: j.topic.ID}, Offset: 2})
			idle(j)
			j.both(11)
			j.seal(1)
			idle(j, 2)
			return time.Time{}
		}, [2]int{10, 10}},
		"a shard dies that seemed idle, and the producer goes on in a third partition": {func(j *jobs, _ []string) time.Time {
			idle(j)
			j.both(11)
			j.commitIn(1, partition.Key{Topic: j.topic.ID}, 12)
			j.commitIn(1, third, 12)
			j.seal(1)
			idle(j, 2)
			return time.Time{}
		}, [2]int{10, 10}},
		"a merge does not excuse a part that was never uploaded": {func(j *jobs, _ []string) time.Time {
			j.open(11, 1)
			j.checkpoint()
			j.commitIn(1, partition.Key{Topic: j.topic.ID}, 11)
			return mergeLater(j)
		}, [2]int{10, 10}},
		"a merge does not excuse a part that is still open": {func(j *jobs, _ []string) time.Time {
			j.open(11, 1)
			j.seal(2)
			j.checkpoint()
			j.commitIn(1, partition.Key{Topic: j.topic.ID}, 11)
			return mergeLater(j)
		}, [2]int{10, 10}},
		"a merge does not excuse a part in a gap before later markers": {func(j *jobs, _ []string) time.Time {
			j.both(11)
			j.lose(j.upload(2, true, false))
			j.both(12)
			j.seal(2)
			return mergeLater(j)
		}, [2]int{10, 10}},
		"a shard dies after an upload": {func(j *jobs, _ []string) time.Time {
			j.both(11)
			j.seal(2)
			j.both(12)
			j.seal(1)
			idle(j, 2)
			return time.Time{}
		}, [2]int{11, 11}},
		"a shard has uploaded nothing for days": {func(j *jobs, _ []string) time.Time {
			j.both(11)
			j.seal(1)
			j.checkpoint()
			pass(48 * time.Hour)
			j.checkpoint()
			return time.Time{}
		}, [2]int{10, 10}},
		"a shard was rebuilt from the store": {func(j *jobs, _ []string) time.Time {
			m := j.shards[2]
			s, err := Part{Cluster: cluster, Shard: 2}.Look(j.t.Context(), Options{Store: j.store, Say: j.t.Logf}, 2*Above)
			j.must(err)
			m.set, m.index, m.term = s.State, s.at.Index, s.at.Term
			j.both(11)
			j.seal(1)
			j.checkpoint()
			return time.Time{}
		}, [2]int{10, 10}},
		"a shard's snapshots are rare": {func(j *jobs, _ []string) time.Time {
			j.both(11)
			j.seal(1)
			j.seal(2)
			return idle(j, 2)
		}, [2]int{10, 10}},
		"a part is deleted before its upload": {func(j *jobs, _ []string) time.Time {
			j.both(11)
			j.do(2, &partition.DeleteRecords{Key: partition.Key{Topic: j.topic.ID, Partition: 1}, Offset: 22})
			j.seal(1)
			idle(j)
			return time.Time{}
		}, [2]int{11, 10}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j := newJobs(t, 0)
				j.checkpoint()
				var segments []string
				for n := range uint64(10) {
					j.both(n + 1)
					j.seal(1)
					segments = append(segments, j.upload(2, true, false))
					pass(time.Minute)
					j.checkpoint()
				}
				at := c.story(j, segments)
				for _, store := range []object.Store{j.store, j.copied()} {
					var doubts atomic.Bool
					p, err := Look(t.Context(), Options{Store: store, To: at, Say: func(format string, _ ...any) {
						doubts.CompareAndSwap(false, strings.Contains(format, "may lack a part"))
					}})
					if j.must(err); c.want[0] != c.want[1] && !doubts.Load() {
						t.Error("half a transaction returns without a word")
					}
					if got := [2]int{len(j.returned(p, 0)[1]), len(j.returned(p, 1)[1])}; got != c.want {
						t.Errorf("the partitions have %v committed transactions, expected %v", got, c.want)
					}
				}
			})
		})
	}
}

// The moment before records were deleted by mistake has them, though some never came into the store.
func TestMomentBeforeRecordsWereDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		topic := f.topic("t", 1)
		k := partition.Key{Topic: topic.ID}
		f.write(topic, 0, 100)
		f.upload(1, true, false)
		f.write(topic, 100, 10)
		at := f.checkpoint()
		f.do(1, &partition.DeleteRecords{Key: k, Offset: 110})
		f.write(topic, 110, 5)
		f.upload(1, true, false)
		p := looked(t, f.store, at)
		if got := bounds(t, p, "t"); got != [2]int64{0, 100} || ends(t, p, f.store)["t/0"] != [2]int64{100, 10} || len(p.Gaps) > 0 {
			t.Errorf("offsets %v, lost %v, gaps %v", got, p.Shards[0].Lost, p.Gaps)
		}
		v, _ := p.Shards[0].State.View(k)
		if pr, _ := p.Shards[0].State.Producer(k, 9); len(v.Loans) != 1 || v.Loans[0].Ref == v.Ref || pr.LastSequence != 99 {
			t.Errorf("new records would meet those of the segment, or their producer is forgotten: number %d, loans %v, %+v", v.Ref, v.Loans, pr)
		}
		if got := bounds(t, looked(t, f.store, time.Time{}), "t"); got != [2]int64{110, 115} {
			t.Errorf("now: offsets %v", got)
		}
	})
}

// A recovery has lost the last records of a past moment, and put others at their offsets.
func TestMomentBeforeARecoveryWithALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		k, m := partition.Key{Topic: f.topic("t", 1).ID}, f.shards[1]
		f.add(1, k, 100)
		f.upload(1, true, false)
		var behind bytes.Buffer
		f.must(m.set.Image().Encode(&behind))
		f.add(1, k, 10)
		at := f.checkpoint()
		f.must(m.set.Restore(&behind))
		m.term = 2 * Above
		m.set.SkipEntry(m.index, m.term)
		f.add(1, k, 20)
		f.upload(1, true, false)
		if p := looked(t, f.store, at); ends(t, p, f.store)["t/0"] != [2]int64{100, 10} || len(p.Gaps) > 0 {
			t.Errorf("found %v, gaps %v", ends(t, p, f.store), p.Gaps)
		}
	})
}

// A recovery takes no snapshot that a restore has left which was given up, and leaves none like it.
func TestRecoveryBesideARestoreThatWasGivenUp(t *testing.T) {
	f := newFormer(t)
	k, o := partition.Key{Topic: f.topic("t", 1).ID}, Options{Store: f.store, Say: t.Logf}
	f.cut()
	p := looked(t, f.store, time.Time{})
	f.cut()
	if err := p.Carry(t.Context(), o, 0); !errors.Is(err, ErrLives) {
		t.Fatalf("expected a refusal, found %v", err)
	}
	f.add(1, k, 10)
	f.upload(1, true, false)
	s, err := Part{Cluster: cluster, Shard: 1, Led: Above}.Look(t.Context(), o, 3*Above)
	f.must(err)
	if v, _ := s.State.View(k); v.LogEnd != 10 || ofRestore(format.Name{Number: s.State.Status().Index}) {
		t.Errorf("the log ends at %d, the shard begins at index %d", v.LogEnd, s.State.Status().Index)
	}
}

// Only the records behind the move tell of the source's last segment.
func TestLostSegmentAndSnapshotsOfAPastMomentAfterAMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFormer(t)
		topic := f.topic("t", 1)
		k := partition.Key{Topic: topic.ID}
		f.add(1, k, 100)
		f.upload(1, true, false)
		f.checkpoint()

		f.add(1, k, 10)
		tail := f.upload(1, true, false)
		f.move(topic, 1, 2)
		f.add(2, k, 5)
		f.upload(2, true, false)
		at := f.checkpoint()

		f.lose(tail)
		f.loseSnapshot(1)
		f.loseSnapshot(2)

		if p := looked(t, f.store, at); !slices.Contains(gapsOf(p, "t", 0), [2]int64{100, 115}) {
			t.Errorf("expected a gap from 100 to 115 in t/0, found %v", p.Gaps)
		}
	})
}

// The snapshot of shard 2 is from before the partition has left it.
func TestAPartitionInTwoSnapshotsHasFinishedTheLaterTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := newJobs(t, 0)
		k := partition.Key{Topic: j.topic.ID}
		j.move(j.topic, 1, 2)
		j.commitIn(2, k, 1)
		j.seal(2)
		j.checkpoint()

		j.commitIn(2, k, 2)
		j.move(j.topic, 2, 1)
		j.checkpoint(2)

		if found := looked(t, j.store, time.Time{}).finished(true)[1][k]; found != 2 {
			t.Errorf("expected transaction 2, found %d", found)
		}
	})
}
