package lives

import (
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
	"thermocline/ingest/replay"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// This file has the copier's rules that need no random life.

// scene is a cluster with some merged segments, and an empty store.
type scene struct {
	*life
	to *bucket
}

func inScene(t *testing.T, play func(scene)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLife(t, 1, nil)
		l.options = options{shards: 2, age: 2 * time.Minute}
		defer l.end()

		l.found()
		l.createTopic()
		s := scene{l, &bucket{Store: memory.New(memory.Options{}), life: l}}
		s.grow(20)
		play(s)
	})
}

// grow uploads segments, and writes a checkpoint.
func (s scene) grow(segments int) {
	p := s.history.partitions()[0]
	for range segments {
		s.write(p, nil)
		s.writable(p.key()).upload()
	}
	s.checkpoint()
}

func (s scene) copier(o restore.CopyOptions) *restore.Copier {
	if o.From == nil {
		o.From = s.bucket.Store
	}
	if o.To == nil {
		o.To = s.to.Store
	}
	return restore.NewCopier(o)
}

func (s scene) round(o restore.CopyOptions) error {
	_, err := s.copier(o).Round(s.ctx)
	return err
}

func (s scene) expect(err, want error, words string) {
	s.t.Helper()
	if err == nil || want != nil && !errors.Is(err, want) || !strings.Contains(err.Error(), words) {
		s.failf("expected an error with %q (%v), found %v", words, want, err)
	}
}

// plan is that of a restore from a store, which must have no gap.
func (s scene) plan(store object.Store) *restore.Plan {
	s.t.Helper()
	plan, err := restore.Look(s.ctx, restore.Options{Store: store})
	s.must(err)
	if len(plan.Gaps) > 0 {
		s.failf("a restore has gaps: %v", plan.Gaps)
	}
	return plan
}

func keysIn(b *bucket, folder string) []string {
	return slices.DeleteFunc(slices.Clone(b.Keys()), func(key string) bool { return !strings.HasPrefix(key, clusterID+"/"+folder) })
}

func (b *bucket) flipByte(key string) {
	body := b.read(key)
	body[format.SegmentHeaderLen] ^= 1
	b.write(key, body)
}

func TestAnEmptiedSourceDeletesNothing(t *testing.T) {
	inScene(t, func(s scene) {
		running := s.copier(restore.CopyOptions{Keep: time.Minute})
		_, err := running.Round(s.ctx)
		s.must(err)
		before := slices.Clone(s.to.Keys())

		s.stop()
		_, err = s.bucket.Delete(s.ctx, slices.Clone(s.bucket.Keys()))
		s.must(err)
		s.sleep(time.Hour)

		_, err = running.Round(s.ctx)
		s.expect(err, nil, "it was emptied")
		s.expect(s.round(restore.CopyOptions{Keep: time.Minute}), nil, "has no cluster.json")

		s.bucket.write(format.MarkerKey, format.Marker{Cluster: "new", ID: "new"}.Encode())
		s.expect(s.round(restore.CopyOptions{}), restore.ErrCopyRefused, "belongs to cluster lives, and the source to cluster new")
		if !slices.Equal(s.to.Keys(), before) {
			s.failf("the copy has changed: %v", s.to.Keys())
		}
	})
}

func TestThinningLeavesEachDeletedTopicInACheckpoint(t *testing.T) {
	inScene(t, func(s scene) {
		running := s.copier(restore.CopyOptions{Keep: 24 * time.Hour})
		pass := func(steps int, each time.Duration) {
			for range steps {
				s.sleep(each)
				s.checkpoint()
				_, err := running.Round(s.ctx)
				s.must(err)
			}
		}

		var brief []*topic
		for _, name := range []string{"first", "second", "third", "fourth"} {
			s.createWith(name, nil)
			all := s.history.partitions()
			p := all[len(all)-1]
			s.write(p, nil)
			s.writable(p.key()).upload()
			pass(5, 2*time.Minute)

			_, _, err := metadata.DeleteTopic(s.ctx, s.broker.etcd, name, p.topic.id)
			s.must(err)
			brief = append(brief, p.topic)
			pass(2, 2*time.Minute)
		}

		pass(20, time.Hour)
		for _, deleted := range brief {
			if found, _, err := replay.FindDeleted(s.ctx, s.to.Store, deleted.name); err != nil || found.ID != deleted.id {
				t.Errorf("expected %v in the copy, found %v", deleted, err)
			}
		}
		if kept := len(keysIn(s.to, "cuts/")); kept > 100 {
			t.Errorf("expected at most 100 checkpoints after the thinning, found %d", kept)
		}
	})
}

// All checkpoints with the topic are thinned out in one sweep, and the source has none of them any more.
func TestThinningAfterAPauseLeavesADeletedTopicInTheCopy(t *testing.T) {
	inScene(t, func(s scene) {
		running := s.copier(restore.CopyOptions{Keep: 24 * time.Hour})
		pass := func(steps int, each time.Duration) {
			for range steps {
				s.sleep(each)
				s.checkpoint()
				_, err := running.Round(s.ctx)
				s.must(err)
			}
		}

		pass(2, 2*time.Minute)
		s.createWith("brief", nil)
		all := s.history.partitions()
		brief := all[len(all)-1].topic
		pass(5, 2*time.Minute)

		_, _, err := metadata.DeleteTopic(s.ctx, s.broker.etcd, brief.name, brief.id)
		s.must(err)
		pass(3, 2*time.Minute)

		expired := keysIn(s.bucket, "cuts/")
		for _, key := range expired[:len(expired)-1] {
			s.bucket.take(key)
		}
		pass(1, 20*time.Hour)

		if found, _, err := replay.FindDeleted(s.ctx, s.to.Store, brief.name); err != nil || found.ID != brief.id {
			t.Errorf("expected %v in the copy, found %v", brief, err)
		}
		if thinned := without(expired, s.to.Keys()); len(thinned) < len(expired)/2 {
			t.Errorf("expected most of %d checkpoints to be thinned out, found %d", len(expired), len(thinned))
		}
	})
}

func TestACopyIsDatedByTheSource(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		original := s.plan(s.bucket)

		s.sleep(time.Hour)
		s.must(s.round(restore.CopyOptions{}))
		copied := s.plan(s.to)
		if !copied.Uploaded.Equal(original.Uploaded) && copied.Uploaded.After(time.UnixMilli(original.Cut.UnixMilli)) ||
			!copied.CompleteUntil.Equal(original.CompleteUntil) || !copied.GroupsAsOf.Equal(original.GroupsAsOf) {
			s.failf("expected %v, %v and %v, found %v, %v and %v", original.Uploaded, original.CompleteUntil, original.GroupsAsOf,
				copied.Uploaded, copied.CompleteUntil, copied.GroupsAsOf)
		}
	})
}

// promoting is a copy that is promoted just before one of its writes.
type promoting struct {
	*bucket
	left, checkpointsAfter int
}

// Put implements object.Store.
func (p *promoting) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if p.left--; p.left == 0 {
		p.write(restore.PromotedKey(clusterID), []byte("x"))
	}
	if p.left <= 0 && strings.HasPrefix(key, format.CutPrefix(clusterID)) {
		p.checkpointsAfter++
	}
	return p.Store.Put(ctx, key, body, o)
}

func TestAPromotionEndsTheCopierAtAnyWrite(t *testing.T) {
	inScene(t, func(s scene) {
		s.grow(1)
		for writes := 1; ; writes++ {
			to := &promoting{bucket: &bucket{Store: memory.New(memory.Options{}), life: s.life}, left: writes}
			err := s.round(restore.CopyOptions{To: to, Parallel: 1})
			if to.left > 0 {
				s.must(err)
				return
			}

			// Only a checkpoint that was on its way may still arrive.
			s.expect(err, restore.ErrCopyPromoted, "Do not start this copier again")
			if to.checkpointsAfter > 1 {
				s.failf("%d checkpoints were written after the promotion", to.checkpointsAfter)
			}

			// It also ends without a source.
			gone := restore.CopyOptions{From: memory.New(memory.Options{}), To: to}
			s.expect(s.copier(gone).Follow(s.ctx, nil), restore.ErrCopyPromoted, "")
		}
	})
}

func TestAPromotionEndsACopierThatHasNothingToCopy(t *testing.T) {
	inScene(t, func(s scene) {
		s.stop()
		to := &bucket{Store: memory.New(memory.Options{}), life: s.life}
		ctx, cancel := context.WithTimeout(s.ctx, 3*time.Minute)
		defer cancel()

		promote := func(restore.CopyPoint) { to.write(restore.PromotedKey(clusterID), []byte("x")) }
		s.expect(s.copier(restore.CopyOptions{To: to}).Follow(ctx, promote), restore.ErrCopyPromoted, "Do not start this copier again")
	})
}

func TestAClustersStoreIsNoDestination(t *testing.T) {
	inScene(t, func(s scene) {
		const refusal = "which `store copy` has not written"
		s.expect(s.round(restore.CopyOptions{To: s.bucket.Store}), restore.ErrCopyRefused, refusal)

		running := s.copier(restore.CopyOptions{})
		point, err := running.Round(s.ctx)
		s.must(err)

		// Brokers that are pointed at the copy write the next checkpoint, as the same owner.
		next, err := archive.ReadCut(s.ctx, s.to, clusterID, point.Checkpoint)
		s.must(err)
		next.Number++
		_, err = archive.WriteCut(s.ctx, s.to.Store, next)
		s.must(err)

		s.grow(1)
		_, err = running.Round(s.ctx)
		s.expect(err, restore.ErrCopyRefused, refusal)
		s.expect(s.round(restore.CopyOptions{}), restore.ErrCopyRefused, refusal)

		s.to.take(format.CutKey(clusterID, next.Number))
		s.must(s.round(restore.CopyOptions{}))
		s.must(s.plan(s.to).Carry(s.ctx, restore.Options{Store: s.to.Store, Say: (&output{}).say}, 0))
		s.expect(s.round(restore.CopyOptions{}), restore.ErrCopyRefused, refusal)
	})
}

func TestDamageInTheSourceIsNotCopied(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		s.grow(3)

		segments := keysIn(s.bucket, "segments/")
		damaged := segments[len(segments)-2]
		s.bucket.flipByte(damaged)
		s.expect(s.round(restore.CopyOptions{}), restore.ErrCopyLoss, damaged)
		s.plan(s.to)

		said := &output{}
		s.must(s.round(restore.CopyOptions{AcceptLoss: true, Say: said.say}))
		if !said.has(damaged) || slices.Contains(s.to.Keys(), damaged) {
			s.failf("expected %s to be named and left out, found %v", damaged, said.lines)
		}
	})
}

func TestVerifyRepairsTheCopy(t *testing.T) {
	inScene(t, func(s scene) {
		s.must(s.round(restore.CopyOptions{}))
		verify := func(repaired, lost int64) {
			t.Helper()
			found, err := s.copier(restore.CopyOptions{}).Verify(s.ctx)
			if s.must(err); found.Repaired != repaired || found.Lost != lost {
				s.failf("expected %d repaired and %d lost objects, found %+v", repaired, lost, found)
			}
		}

		segments, runs := keysIn(s.to, "segments/"), keysIn(s.to, "runs/")
		s.to.flipByte(segments[0])
		s.to.take(segments[1])
		s.to.take(runs[len(runs)-1])
		verify(3, 0)
		verify(0, 0)
		s.plan(s.to)

		s.to.flipByte(segments[0])
		s.bucket.take(segments[0])
		verify(0, 1)
	})
}

func TestBandwidthIsLimited(t *testing.T) {
	inScene(t, func(s scene) {
		const perSecond = 16 << 10
		s.stop()

		copier, began := s.copier(restore.CopyOptions{BytesPerSecond: perSecond}), time.Now()
		_, err := copier.Round(s.ctx)
		s.must(err)

		const burst = 64 << 10
		p, took := copier.Progress(), time.Since(began)
		if least := time.Duration(p.Bytes-burst) * time.Second / perSecond; took < least || least < time.Second {
			s.failf("%d bytes took %v, expected at least %v", p.Bytes, took, least)
		}

		// The next round finds all there.
		again := s.copier(restore.CopyOptions{})
		_, err = again.Round(s.ctx)
		if s.must(err); again.Progress().Objects > 0 {
			s.failf("a second run has copied %+v", again.Progress())
		}
	})
}

func TestAnIdleCopierAsksLittle(t *testing.T) {
	inScene(t, func(s scene) {
		const minutes, perMinuteMax = 30, 15

		// As a broker's, it changes with each checkpoint, and with each entry of a shard.
		writeProgress := func(index int) {
			inner := fmt.Sprintf(`{"v":1,"shards":{"1":{"index":%d}},"broker":1}`, index)
			s.bucket.write(clusterID+"/progress/1.json", fmt.Appendf(nil, `{"crc32c":%d,"progress":%s}`, object.CRC32C([]byte(inner)), inner))
		}
		idle := func(minutes int) {
			for range minutes {
				writeProgress(1)
				s.sleep(time.Minute)
			}
		}

		from, to := object.NewCounted(s.bucket.Store), object.NewCounted(s.to.Store)
		requests := func() (n int64) {
			for _, op := range object.Ops {
				n += from.Stats()[op].Calls + to.Stats()[op].Calls
			}
			return n
		}

		ctx, stop := context.WithCancel(s.ctx)
		defer stop()
		go func() { _ = s.copier(restore.CopyOptions{From: from, To: to}).Follow(ctx, nil) }()

		idle(5)
		before := requests()
		idle(minutes)
		if perMinute := (requests() - before) / minutes; perMinute > perMinuteMax {
			s.failf("an idle copier sends %d requests a minute, expected at most %d", perMinute, perMinuteMax)
		}

		// The first record after the pause is in the copy as soon as any.
		p := s.history.partitions()[0]
		s.write(p, nil)
		writeProgress(2)
		s.sleep(segmentAge)
		s.writable(p.key()).upload()
		s.sleep(restore.DefaultCopyInterval)

		if got := s.readPlan(s.plan(s.to), s.to).of(p); got.end != p.end {
			s.failf("the copy ends at %d, expected %d", got.end, p.end)
		}
	})
}

// hasty is a source whose cluster writes a checkpoint in the time that it takes to read or list some objects below a prefix.
type hasty struct {
	object.Store
	scene  scene
	prefix string
	work   atomic.Int64
}

func (h *hasty) count(key string) {
	if strings.HasPrefix(key, h.prefix) {
		h.work.Add(1)
	}
}

func (h *hasty) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	h.count(key)
	return h.Store.GetRange(ctx, key, offset, p)
}

func (h *hasty) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	const between = 10

	if prefix == format.CutPrefix(clusterID) {
		if h.work.Swap(0) > between {
			h.scene.grow(1)
		}
		return h.Store.List(ctx, prefix, after, fn)
	}

	return h.Store.List(ctx, prefix, after, func(i object.Info) bool {
		h.count(i.Key)
		return fn(i)
	})
}

// A round begins again for each new checkpoint. If it then repeated all its reading, it would never end.
func TestACopyCatchesUpWithMoreThanItReadsBetweenTwoCheckpoints(t *testing.T) {
	for name, prefix := range map[string]string{"checkpoints": format.CutPrefix(clusterID), "segments": format.Prefix(clusterID, format.KindSegment)} {
		t.Run(name, func(t *testing.T) {
			inScene(t, func(s scene) {
				for range 2 { // the first copy, and one after a pause
					for range 20 {
						s.grow(1)
					}

					s.must(s.round(restore.CopyOptions{From: &hasty{Store: s.bucket.Store, scene: s, prefix: prefix}}))
					if !s.drillPasses(s.to.Store) || !s.gives(s.to, s.restoreFrom(s.bucket)) {
						s.failf("the copy fails the drill, or gives less than its source. It lacks %v", without(s.bucket.Keys(), s.to.Keys()))
					}
				}
			})
		})
	}
}

// noSegments is a source whose segments cannot be read.
type noSegments struct{ object.Store }

func (n noSegments) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	if strings.HasPrefix(key, format.Prefix(clusterID, format.KindSegment)) {
		return 0, object.ErrUnavailable
	}
	return n.Store.GetRange(ctx, key, offset, p)
}

// A first round can take days. No restore helps until then.
func TestADrillOfAFirstRoundSaysToLetItEnd(t *testing.T) {
	inScene(t, func(s scene) {
		s.expect(s.round(restore.CopyOptions{From: noSegments{s.bucket.Store}}), object.ErrUnavailable, "")

		_, err := (&restore.Promotion{Copy: s.to.Store}).Open(s.ctx)
		s.expect(err, restore.ErrNothing, "let that end")

		// A copier of 0.3.0 writes the state only at the end.
		s.to.take(restore.CopyStateKey(clusterID))
		_, err = (&restore.Promotion{Copy: s.to.Store}).Open(s.ctx)
		s.expect(err, restore.ErrNoCopy, "let that end")
	})
}
