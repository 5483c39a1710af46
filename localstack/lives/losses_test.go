package lives

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/archive"
	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// scripted runs steps in a life that has three topics with records, and no faults of its own.
func scripted(t *testing.T, steps func(*life)) {
	pages := startPagedServer(t)
	for seed := uint64(2); seed <= 8; seed += 2 {
		synctest.Test(t, func(t *testing.T) {
			l := withBackup(newLife(t, seed, pages), noBug)
			l.options = options{shards: l.shards, age: 2 * time.Minute, window: time.Hour}
			defer l.end()

			l.found()
			for _, name := range []string{"a", "b", "c"} {
				l.create(name)
			}
			l.writeEverywhere()
			l.pass(3 * time.Minute)
			steps(l)
		})
	}
}

func (l *life) writeEverywhere() {
	for _, p := range l.history.partitions() {
		l.produceTo(p)
	}
}

// checkSkipped checks that the running cluster has its first record still, and gives out no offset again.
// It then takes the partitions' ends into the history.
func (l *life) checkSkipped() {
	got := l.readRunning()
	for _, p := range l.history.partitions() {
		r := got.of(p)
		if r.end < p.end || r.stable != r.end {
			l.failf("%v ends at %d and is stable up to %d, and %d offsets were given out", p, r.end, r.stable, p.end)
		}
		if first := p.events[0]; p.topic.name != "late" && r.records[first.offset] != first.record {
			l.failf("%v has lost its first record", p)
		}
		p.end = r.end
	}
}

func TestARecoverySkipsOffsets(t *testing.T) {
	for name, uploads := range map[string]bool{"from the survivor's log": false, "from the store": true} {
		t.Run(name, func(t *testing.T) {
			scripted(t, func(l *life) {
				survivor := l.clone(l.broker.machine)
				if l.writeEverywhere(); uploads {
					l.pass(3 * time.Minute)
				}
				l.create("late")
				l.writeEverywhere()

				for _, s := range l.broker.leaders {
					l.must(s.recordInSync(2, 2, 3))
				}
				survivor.etcd = l.stop().etcd

				l.skipOffsets = restore.SkipAuto
				l.rebuild(survivor, false, &output{})
				l.must(l.start(survivor))
				l.checkSkipped()

				// The skipped offsets reach the store, and come back from it.
				l.writeEverywhere()
				l.pass(3 * time.Minute)
				l.stop()
				l.restoreSkipping(time.Time{})
			})
		})
	}
}

// Records that were uploaded behind a lost index can be read, although the check cannot reach them.
func TestAGapOfAnUnknownLengthSaysSo(t *testing.T) {
	scripted(t, func(l *life) {
		for range 20 {
			l.writeEverywhere()
			l.pass(3 * time.Minute)
		}
		l.stop()

		for _, key := range slices.Clone(l.bucket.Keys()) {
			if folder := format.LayoutOf(key).Folder; folder == format.KindRun.Folder() || folder == format.KindFence.Folder() {
				l.bucket.take(key)
			}
		}

		plan, err := restore.Look(l.ctx, restore.Options{Store: l.bucket})
		if l.must(err); len(plan.Gaps) == 0 || !strings.Contains(plan.Gaps[0].Reason, "end is not known") {
			l.failf("expected a gap whose end is not known, found %v", plan.Gaps)
		}
	})
}

// restoreSkipping is `restore --skip-offsets`, and the start of the brokers.
func (l *life) restoreSkipping(to time.Time) {
	l.sleep(restore.Quiet)
	o := restore.Options{Store: l.bucket, To: to, Say: (&output{}).say}
	plan, err := restore.Look(l.ctx, o)
	if l.must(err); len(plan.Gaps) > 0 {
		l.failf("gaps in a bucket that has lost nothing: %v", plan.Gaps)
	}

	_, err = plan.SkipOffsets(l.ctx, o, 1000)
	l.must(errors.Join(err, plan.Carry(l.ctx, o, restore.Quiet)))
	l.sleep(time.Second - time.Duration(time.Now().Nanosecond())%time.Millisecond)

	l.must(l.start(l.join()))
	l.checkSkipped()
}

func TestARestoreToATimeSkipsWhatLaterLivesGaveOut(t *testing.T) {
	scripted(t, func(l *life) {
		then := time.Now()
		for _, to := range []time.Time{{}, then, then} {
			l.writeEverywhere()
			l.stop()
			l.restoreSkipping(to)
		}
	})
}

// A restore that ends before its checkpoint leaves segments whose Raft index is far ahead.
func TestARestoreThatWasGivenUpMisleadsNobody(t *testing.T) {
	scripted(t, func(l *life) {
		m := l.clone(l.stop())
		l.sleep(restore.Quiet)

		o := restore.Options{Store: forgetful{l.bucket, "/cuts/"}, Say: (&output{}).say}
		plan, err := restore.Look(l.ctx, o)
		l.must(err)
		_, err = plan.SkipOffsets(l.ctx, o, 1000)
		l.must(err)
		l.must(plan.Carry(l.ctx, o, restore.Quiet)) // but for its checkpoint

		l.sleep(time.Second - time.Duration(time.Now().Nanosecond())%time.Millisecond)
		l.must(l.start(m))
		for range 2 {
			l.writeEverywhere()
			l.pass(3 * time.Minute)
			l.dryRun()
			if !l.backup.catchUp() {
				l.failf("the copier does not catch up")
			}
		}
	})
}

// A tool that mirrors the old site's bucket brings checkpoints with higher numbers than the promoted site's.
func TestTheOldSitesCheckpointsTakeNothingOver(t *testing.T) {
	scripted(t, func(l *life) {
		l.backup.catchUp()
		l.pass(10 * time.Minute)
		old := l.bucket
		last := old.written[len(old.written)-1]
		key := format.CutKey(clusterID, last.Number)
		body := old.read(key)

		l.promoteAfterLoss(last.Owner)
		l.writeEverywhere()
		l.checkpoint()
		l.bucket.write(key, body)
		l.dryRun()

		if replaced, err := archive.IsPredecessorsStore(l.ctx, l.bucket.Store, l.broker.view.Cluster().Info); replaced || err != nil {
			l.failf("the promoted site's own store is refused: %v", err)
		}

		l.pass(3 * time.Minute)
		if by := l.broker.view.Cuts().TakenBy; by != "" {
			l.failf("the promoted site counts as taken over by %s", by)
		}
		if strings.Contains(strings.Join(l.bucket.Keys(), " "), key) {
			l.failf("the old site's checkpoint stays")
		}
	})
}

// heldAt is a store whose first PUT of a key with some part waits until goOn is closed.
type heldAt struct {
	object.Store
	part    string
	reached func()
	goOn    chan struct{}
}

// Put implements object.Store.
func (s heldAt) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if strings.Contains(key, s.part) {
		s.reached()
		<-s.goOn
	}
	return s.Store.Put(ctx, key, body, o)
}

// stallPlanned runs a planned promotion up to its decision. finish lets it go on, and returns its error.
func (l *life) stallPlanned() (finish func() error) {
	owner := l.broker.view.Cluster().Info.Owner
	reached, goOn, ended := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	l.backup.catchUp()

	p := l.promotion(l.bucket.Store)
	p.Copy = heldAt{l.backup.store, "/handovers/" + owner + ".", sync.OnceFunc(func() { close(reached) }), goOn}
	go func() {
		_, _, err := p.Planned(l.ctx, time.Minute)
		ended <- err
	}()

	l.sleep(time.Millisecond)
	l.broker.closing.Store(true)
	l.handOver(l.fence(owner, l.backup.store).Stored().Token)
	<-reached

	return func() error {
		close(goOn)
		return <-ended
	}
}

func TestAPromotionIsCarriedOutOrCancelled(t *testing.T) {
	refuses := func(l *life) bool {
		return l.fence(l.broker.view.Cluster().Info.Owner, l.backup.store).Refusal() != nil
	}

	t.Run("cancelled first", func(t *testing.T) {
		scripted(t, func(l *life) {
			finish := l.stallPlanned()
			l.must(l.promotion(l.bucket.Store).Cancel(l.ctx))

			if err := finish(); err == nil || refuses(l) {
				l.failf("a cancelled promotion has ended with %v, and the old site refuses writes: %v", err, refuses(l))
			}
			l.promotion(nil) // it is still a copy
		})
	})

	t.Run("promoted first", func(t *testing.T) {
		scripted(t, func(l *life) {
			finish := l.stallPlanned()
			late := l.promotion(l.bucket.Store)
			_, _, err := l.promotion(l.bucket.Store).Planned(l.ctx, time.Minute)
			l.must(err)

			if finish() == nil || late.Cancel(l.ctx) == nil || !refuses(l) {
				l.failf("a promotion that has ended was carried out again, or undone")
			}

			plan, err := restore.Look(l.ctx, restore.Options{Store: l.bucket})
			l.must(err)
			if _, err := (&restore.Promotion{Copy: l.bucket}).Open(l.ctx); !errors.Is(err, restore.ErrReplaced) || plan.Replaced == nil {
				l.failf("restore and promote in the replaced site's store: found %v and %v", plan.Replaced, err)
			}
		})
	})
}
