package lives

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"thermocline/ingest/compaction"
	"thermocline/ingest/partition"
	"thermocline/ingest/reconcile"
	"thermocline/ingest/retention"
	"thermocline/ingest/upkeep"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering"
)

// This file has what a cluster does by itself, and what happens to its leaders.

var defaults = settings.NewValues(nil, nil, nil)

// runFor lets a worker run for some virtual time.
func (l *life) runFor(d time.Duration, run func(context.Context)) {
	ctx, cancel := context.WithCancel(l.ctx)
	var worker sync.WaitGroup
	worker.Go(func() { run(ctx) })
	l.sleep(d)
	cancel()
	worker.Wait()
}

// reconcile has the shards create and delete partitions as the topics' rows say.
func (l *life) reconcile() {
	for _, s := range l.broker.led() {
		propose := func(ctx context.Context, commands []any) error {
			for _, c := range commands {
				if err := s.propose(ctx, c); err != nil && !errors.Is(err, partition.ErrPartitionExists) && !errors.Is(err, partition.ErrUnknownPartition) {
					return err
				}
			}
			return nil
		}
		o := reconcile.Options{Shard: s.id, State: s.Set, Moved: partition.MovesOf(s.Set).Any, Propose: propose, View: l.broker.view, Store: l.broker.etcd, Logger: quiet}
		l.runFor(0, func(ctx context.Context) { reconcile.Run(ctx, o) })
	}
}

// wait lets time pass.
func (l *life) wait() {
	d := pick(l, []time.Duration{2 * time.Second, 6 * time.Second, 6 * time.Second, 35 * time.Second, 35 * time.Second, 70 * time.Second, 3 * time.Minute, 8 * time.Minute, 25 * time.Minute})
	l.note("%v pass", d)
	l.pass(d)
}

// pass lets the shards upload, store snapshots, move and delete garbage when that is due.
func (l *life) pass(d time.Duration) {
	for pause, end := time.Second, time.Now().Add(d); time.Now().Before(end); pause = min(2*pause, segmentAge) {
		l.sleep(min(pause, time.Until(end)))
		l.tellDecided()
		for _, s := range l.broker.led() {
			if p, ok := s.SealPending(); ok && time.Since(time.UnixMilli(p.OldestUnixMilli)) >= segmentAge {
				s.upload()
			}
			if s.asked || time.Since(s.archived) >= l.age/2 {
				s.snapshot()
			}
			s.stepMove()
			_, err := s.collector.Round(l.ctx)
			l.must(err)
		}
	}
}

// oneLeader calls fn with the leader of a random shard, unless no shard has one.
func (l *life) oneLeader(fn func(*leader)) {
	if led := l.broker.led(); len(led) > 0 {
		fn(pick(l, led))
	}
}

func (l *life) uploadOne()   { l.oneLeader((*leader).upload) }
func (l *life) snapshotOne() { l.oneLeader((*leader).snapshot) }

func (s *leader) upload() { s.life.must(s.Seal(s.life.ctx)) }

// snapshot stores one if there is something new, or the last one is known to be lost.
func (s *leader) snapshot() {
	view := s.broker.view
	if p, _ := view.SnapshotPointer(s.id); p.Index < s.Status().Index || view.Cuts().Shards[s.id].Lost {
		s.life.must(s.Archive(s.life.ctx))
	}
}

// checkpoint has the next checkpoint name fresh snapshots, whose tails are not uploaded yet.
func (l *life) checkpoint() {
	for _, s := range l.broker.led() {
		s.snapshot()
	}
	l.tellDecided()
	for n := len(l.bucket.written); len(l.bucket.written) == n; {
		l.sleep(time.Second)
	}
	l.note("checkpoint %d is in the bucket", l.bucket.written[len(l.bucket.written)-1].Number)
}

// manySegments uploads enough segments to have them merged.
func (l *life) manySegments() {
	l.oneLeader(func(s *leader) {
		n := pick(l, []int{8, 8, 20, 66})
		l.note("shard %d uploads %d segments with one batch each", s.id, n)
		var own []*partitionLog
		for _, p := range l.history.partitions() {
			if l.writable(p.key()) == s {
				own = append(own, p)
			}
		}
		for i := 0; i < n && len(own) > 0; i++ {
			l.write(pick(l, own), nil)
			l.must(s.seal(l.ctx))
		}
	})
}

// move asks for a partition, or a coordinator slot, to be in another shard, and begins that.
func (l *life) move() {
	row := pick(l, l.broker.view.Topics())
	n, to := int32(l.rand.IntN(len(row.Shards))), metadata.ShardID(1+l.rand.IntN(l.shards-1))
	if to >= row.Shards[n] {
		to++
	}
	l.note("%s/%d is to move from shard %d to shard %d", row.Name, n, row.Shards[n], to)
	_, err := metadata.UpdateTopic(l.ctx, l.broker.etcd, row.Name, func(t *metadata.Topic) error { t.Want(n, to); return nil })
	l.must(err)
	for range 1 + l.rand.IntN(3) {
		for _, s := range l.broker.led() {
			s.stepMove()
		}
	}
}

// stepMove takes the next step of the shard's moves. The mover tries again what fails.
func (s *leader) stepMove() {
	given := s.mover.Stats.Given.Load()
	if s.mover.Step(s.life.ctx) == nil {
		_, _ = s.mover.Look(s.life.ctx)
	}
	if s.mover.Stats.Given.Load() > given {
		s.life.note("  shard %d has handed partitions over, at index %d", s.id, s.Status().Index)
	}
}

// maintain has one shard do one of the jobs that delete.
func (l *life) maintain() {
	l.oneLeader(pick(l, []func(*leader){(*leader).retain, (*leader).compact, (*leader).compact, (*leader).release, (*leader).reclaim, (*leader).scrub}))
}

func (s *leader) settingsOf(id metadata.TopicID) (settings.Topic, bool) {
	if row := s.broker.view.TopicByID(id); row != nil {
		return defaults.Topic(row.Config), true
	}
	return settings.Topic{}, false
}

// retain runs one pass of retention, which may delete nothing that is too young.
func (s *leader) retain() {
	l := s.life
	l.note("shard %d applies retention", s.id)
	o := retention.Options{
		Shard: s, Store: s.broker.reader, Stats: &retention.Stats{}, Logger: quiet, Now: time.Now,
		Every: func() time.Duration { return 10 * time.Millisecond },
		Limits: func(id metadata.TopicID) (retention.Limits, bool) {
			t, known := s.settingsOf(id)
			return retention.Limits{Age: t.RetentionMs, Bytes: t.RetentionBytes, Ahead: t.TimestampAfterMax}, known && t.Deletes
		},
	}
	l.runFor(2*time.Millisecond, func(ctx context.Context) { retention.Run(ctx, o) })
	for _, p := range l.history.partitions() {
		v, _ := s.View(p.key())
		if v.LogStart <= p.start {
			continue
		}
		limits, _ := o.Limits(p.topic.id)
		for _, e := range p.events {
			if age := time.Since(e.at); e.kind == recordEvent && e.offset >= p.start && e.offset < v.LogStart && (limits.Age < 0 || age.Milliseconds() < limits.Age) {
				l.failf("retention of %d ms has deleted offset %d of %v, which is %v old", limits.Age, e.offset, p, age)
			}
		}
		l.note("  %v begins at %d", p, v.LogStart)
		p.add(&event{entry: s.last(), kind: startEvent, offset: v.LogStart})
	}
}

// compact runs one pass of compaction.
func (s *leader) compact() {
	s.life.note("shard %d compacts", s.id)
	o := compaction.Options{
		ID: s.id, Shard: s, Others: otherShards{s}, Store: s.broker.reader, Topic: s.settingsOf,
		Turn: make(chan struct{}, 1), Stats: &compaction.Stats{}, Logger: quiet, Now: time.Now,
		Limits: func() compaction.Limits {
			return compaction.Limits{Every: 2 * time.Millisecond, Memory: 1 << 20, BytesPerSecond: math.MaxFloat64}
		},
	}
	s.life.runFor(3*time.Millisecond, func(ctx context.Context) { compaction.Run(ctx, o) })
}

// release lets go of what the shard has lent and is no longer needed. It fails while a borrower has
// no snapshot, and is tried again.
func (s *leader) release() {
	s.life.note("shard %d releases what it has lent", s.id)
	_ = s.mover.Release(s.life.ctx)
}

func (s *leader) reclaim() {
	s.life.note("shard %d reclaims space", s.id)
	s.life.must(s.sealer.Reclaim(s.life.ctx))
	s.life.must(s.sealer.Settle(s.life.ctx))
}

// sparesOrphans tells whether the cluster was restored so recently that it deletes nothing unknown.
func (b *broker) sparesOrphans() bool {
	at := b.view.Cluster().Info.Restored.At
	return !at.IsZero() && time.Since(at) < 7*24*time.Hour
}

// scrub deletes orphans. The model takes no segments away, so none may be missing.
func (s *leader) scrub() {
	l := s.life
	l.note("shard %d scrubs", s.id)
	report, err := tiering.Scrub(l.ctx, tiering.ScrubOptions{
		Cluster: clusterID, Shard: uint32(s.id), Store: l.toolStore(), DryRun: s.broker.sparesOrphans(), Verify: true,
		Sightings: s.sightings, Grace: deleteDelay, Now: time.Now,
		Covered: func(context.Context, uint64) error { s.snapshot(); return nil },
		Compare: func(ctx context.Context, part tiering.OrphanPart) tiering.Verdict {
			return upkeep.CompareOrphan(ctx, s.broker.reader, s.Set, part)
		},
		State: func() tiering.ScrubState {
			state := tiering.ScrubState{GivenUp: s.sealer.GivenUp(), Term: s.term, Manifest: s.Manifest(), Index: s.Status().Index}
			for _, g := range s.Garbage() {
				state.Garbage = append(state.Garbage, g.Names...)
			}
			return state
		},
	})
	l.must(err)
	if report.Damaged > 0 {
		l.failf("the scrubber of shard %d finds damage: %+v", s.id, report.Damage)
	}
	if report.Removed > 0 {
		l.note("  %d orphans are deleted", report.Removed)
	}
}

// changeLeader gives a shard a new leader. The old one may leave a segment that it could not commit.
func (l *life) changeLeader() {
	s := pick(l, l.broker.leaders)
	if _, pending := s.SealPending(); pending && s.sealer != nil && l.chance(0.5) {
		l.note("shard %d uploads a segment, and cannot commit it", s.id)
		s.deposed = true
		if err := s.sealer.Roll(l.ctx); !errors.Is(err, tiering.ErrNotLeader) {
			l.failf("a deposed leader's upload: expected %v, found %v", tiering.ErrNotLeader, err)
		}
	}
	l.note("shard %d gets a new leader", s.id)
	s.stepDown()
	s.lead()
	l.reconcile()
}

// loseShard leaves a shard without a leader, while the rest of the cluster goes on.
func (l *life) loseShard() {
	l.oneLeader(func(s *leader) {
		l.note("shard %d has no leader from now on", s.id)
		l.shardWasLost = true
		s.stepDown()
	})
}

// restart cuts the power, for a moment or for longer than a restored cluster spares orphans.
func (l *life) restart() {
	d := pick(l, []time.Duration{time.Second, time.Second, 8 * 24 * time.Hour})
	l.note("the brokers are off for %v", d)
	m := l.clone(l.stop())

	if l.history.outages == nil {
		l.history.outages = map[time.Time]time.Duration{}
	}
	l.history.outages[time.Now()] = d
	l.sleep(d)

	if err := l.start(m); err != nil {
		l.failf("brokers with all their data do not start: %v", err)
	}
	l.checkRunning()
}
