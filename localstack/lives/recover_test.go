package lives

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/survivor"
	"thermocline/metadata"
)

// copyMachine takes a snapshot of the brokers' machines.
func (l *life) copyMachine() {
	l.note("the machines are copied")
	l.copies = append(l.copies, l.clone(l.broker.machine))
}

// revert puts an old copy in the place of all machines. The brokers may serve only if the copy
// lacks nothing; else the operator restores or recovers.
func (l *life) revert() {
	if len(l.copies) == 0 {
		return
	}
	m := pick(l, l.copies)
	l.note("ALL MACHINES ARE REVERTED to their copies of %s", l.clock(m.copied))
	l.writeProgress(l.stop())
	err := l.start(m)
	if err == nil {
		l.checkRunning()
		return
	}
	l.note("  they refuse to serve: %s", strings.ReplaceAll(err.Error(), "\n", "; "))
	if l.chance(0.5) {
		l.restoreStopped()
	} else {
		l.note("SHARD RECOVER")
		l.recoverFrom(m, true, witnessed)
	}
}

// survivorKind is what can be known of the machine from which shards are rebuilt.
type survivorKind int

const (
	upToDate survivorKind = iota
	// witnessed: the bucket says how far the shards had come.
	witnessed
	// unwitnessed: the progress objects are late, or the brokers were of a release without them.
	unwitnessed
)

// recoverShards loses two of three brokers. The third is up to date, or had left the in-sync sets,
// or its data directory is an old copy.
func (l *life) recoverShards() {
	if len(l.copies) == 0 || l.chance(0.3) {
		l.note("SHARD RECOVER on a broker that is up to date")
		m := l.clone(l.stop())
		l.writeProgress(m)
		l.recoverFrom(m, true, upToDate)
		return
	}
	m := pick(l, l.copies)
	l.note("SHARD RECOVER on a data directory of %s", l.clock(m.copied))
	if l.chance(0.5) {
		l.note("  its broker had left the in-sync sets")
		for _, s := range l.broker.leaders {
			l.must(s.recordInSync(2, 2, 3))
		}
	}
	lost, embedded, kind := l.stop(), l.chance(0.7), unwitnessed
	if l.chance(0.7) {
		kind = witnessed
		l.writeProgress(lost)
	} else {
		l.note("  the progress object is not up to date")
	}
	if !embedded {
		l.note("  etcd is the operator's own, and has lost nothing")
		m.etcd = lost.etcd
	}
	l.recoverFrom(m, embedded, kind)
}

// recoverFrom rebuilds the shards from one machine, and starts it.
func (l *life) recoverFrom(m *machine, embedded bool, kind survivorKind) {
	l.sleep(time.Second)
	said := &output{}
	proven := l.rebuild(m, embedded, said)
	if kind == upToDate && !proven {
		l.failf("shard recover: a broker that has everything is not proven complete")
	}
	former := l.history
	if l.copies = nil; kind != upToDate {
		l.history = &history{}
	}
	if err := l.start(m); err != nil {
		l.failf("the recovered broker does not start: %v", err)
	}
	for _, s := range l.broker.leaders { // two new brokers come
		l.must(metadata.FinishReplacement(l.ctx, m.etcd, l.broker.view.Cluster().Shard(s.id), replicas))
	}
	anywhere := func(string, int32) bool { return true }
	switch {
	case kind == upToDate:
		l.checkRunning()
	case !proven:
		l.abortOpen(said.names) // the operator does, in partitions that were moving
		l.goOnAfterLoss("shard recover --accept-loss", former, said, nothing)
	case kind == witnessed:
		l.abortOpen(anywhere)
		l.goOnAfterLoss("shard recover, proven complete", former, said, everything)
	default: // what only the lost brokers had, nobody can miss
		l.abortOpen(anywhere)
		l.goOnAfterLoss("shard recover, proven complete", former, said, l.bucket.covers(l.bucket.checkpoints(time.Time{})))
	}
}

// rebuild is `thermocline shard recover`, with --accept-loss if that is asked for.
func (l *life) rebuild(m *machine, embedded bool, said *output) (proven bool) {
	o := l.open(m)
	defer func() { l.must(o.close()) }()
	defer l.show(said)
	plan, err := survivor.Look(l.ctx, survivor.Options{
		Self: replicas[0], Log: o.log, FS: o.disk, Dir: logDir, Recovered: o.recovered, Store: l.toolStore(),
		Metadata: m.etcd, View: o.view, Reformed: embedded, Answers: func(*metadata.Broker) bool { return false }, Say: said.say,
	})
	l.must(err)
	for _, s := range plan.Shards {
		l.note("  shard %d: from the bucket: %v; doubt: %q", s.Row.ID, s.FromStore, s.Doubt)
	}
	if proven = plan.Proven(); !proven {
		if err := plan.Carry(l.ctx, false); !errors.Is(err, survivor.ErrUnproven) {
			l.failf("shard recover without --accept-loss: expected %v, found %v", survivor.ErrUnproven, err)
		}
	}
	l.recoveredEnds = map[partition.Key]int64{}
	for _, s := range plan.Shards {
		for _, b := range s.Partitions() {
			l.recoveredEnds[b.Key] = max(l.recoveredEnds[b.Key], b.LogEnd)
		}
	}
	if l.skipOffsets != 0 {
		plan.SkipOffsets(l.skipOffsets)
	}
	l.must(plan.Carry(l.ctx, !proven))
	if _, err := metadata.Campaign(l.ctx, m.etcd, 1, 0); !errors.Is(err, metadata.ErrFenced) { // else it still is the controller
		l.must(err)
	}
	return proven
}

// goOnAfterLoss checks a cluster that was rebuilt from an old data directory, and begins its
// history. All that was uploaded must be there, and the entries that are covered. Transactions may
// lack a part.
func (l *life) goOnAfterLoss(what string, former *history, said *output, covered func(entry) bool) {
	got, a, newest := l.readRunning(), l.newAudit(what), l.bucket.checkpoints(time.Time{})
	a.topics(former, got, newest[0].at, func(t *topic) bool {
		unserved := said.has(fmt.Sprintf("the records of %s stay in their shards", t.id))
		return t.deleted.IsZero() && (t.existsAt(newest[0].at) || t.hasDue(nothing, time.Time{}) && !unserved)
	})
	l.namesakeWasKept = l.namesakeWasKept || said.has("stay in their shards")

	setbacks := 0
	for _, t := range former.topics {
		for _, p := range t.partitions {
			r, w := got.of(p), p.wanted(covered, time.Time{})
			if r == nil {
				l.failf("%s: no shard serves %v", what, p)
			}
			if r.stable < r.end {
				l.failf("%s: a transaction hangs: the last stable offset of %v is %d, expected %d", what, p, r.stable, r.end)
			}
			if !t.deleted.IsZero() || said.names(t.name, p.number) || got.topics[t.id] == nil {
				if got.topics[t.id] != nil && r.lacks(w.from, w.to, r.endIn(p)) {
					setbacks++
				}
				w = wanted{}
			}
			a.partition(p, r, w, func(x *transaction) bool { return w.has(x.markers[p]) })
		}
	}
	a.offsets(former, got, nothing)
	former.recovered = true

	// In place: a checkpoint that was written while the broker started refers to it already.
	*l.history, l.copies = *former.continued(got, func(e *event) (bool, bool) { return a.hidden[e], true }), nil
	l.history.afterLoss = true
	l.history.setbacks += setbacks
	l.renewMarkers(got)
	l.checkRunning()
	l.newClients()
}

// renewMarkers dates the markers that a recovery has written at the offsets of lost ones. Its first snapshot
// has a higher index than those had, and does not know the new ones.
func (l *life) renewMarkers(got *cluster) {
	for _, p := range l.history.partitions() {
		for _, e := range p.events {
			if end, ok := l.recoveredEnds[p.key()]; ok && e.kind == markerEvent && e.offset >= end {
				e.entry = got.of(p).entry
			}
		}
	}
}

// settleMoves lets the moves that were under way come to a decision.
func (l *life) settleMoves() {
	defer func(was float64) { l.lostMessage = was }(l.lostMessage)
	l.lostMessage = 0
	for range 6 {
		for _, s := range l.broker.leaders {
			s.stepMove()
		}
	}
	l.reconcile()
}

// abortOpen ends the open transactions of some partitions, as their coordinators do when they time out.
func (l *life) abortOpen(in func(topic string, number int32) bool) {
	for _, s := range l.broker.leaders {
		for _, b := range s.Partitions(0, s.Status().Partitions, nil) {
			producers := s.Producers(b.Key)
			slices.SortFunc(producers, func(x, y partition.ProducerState) int { return int(x.ID - y.ID) })
			for _, p := range producers {
				if epoch, number, open := s.OpenTransaction(b.Key, p.ID); open && in(b.Topic, b.Key.Partition) && l.writable(b.Key) == s {
					s.do(&partition.EndTransaction{Key: b.Key, ProducerID: p.ID, Epoch: epoch, Number: number})
				}
			}
		}
	}
}
