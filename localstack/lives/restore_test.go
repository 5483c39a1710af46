package lives

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// output collects what a tool says to its operator.
type output struct {
	mu    sync.Mutex
	lines []string
}

func (o *output) say(format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lines = append(o.lines, fmt.Sprintf(format, args...))
}

func (o *output) has(text string) bool {
	return slices.ContainsFunc(o.lines, func(line string) bool { return strings.Contains(line, text) })
}

// names tells whether a recovery has warned of a partition that was moving.
func (o *output) names(topic string, number int32) bool {
	return slices.ContainsFunc(o.lines, func(line string) bool {
		return !strings.HasPrefix(line, "group ") && strings.Contains(line, fmt.Sprintf("%s/%d", topic, number))
	})
}

// show adds the output to the life's steps.
func (l *life) show(o *output) {
	for _, line := range slices.Compact(slices.Sorted(slices.Values(o.lines))) {
		l.note("  > %s", line)
	}
}

// run is one run of restore or replay.
type run struct {
	what  string
	store object.Store
	// to is the time to go back to, or zero. checkpoints are those up to then, the newest first.
	to          time.Time
	checkpoints []*checkpoint
	// snapshotLost is about the snapshots of the first checkpoint.
	snapshotLost, segmentLost bool
	// repairs undo what was taken away for this run.
	repairs []func()
	// copied is set for a run on a copy: the offsets up to which that owes each partition's records.
	copied map[*partitionLog]int64
}

// prepare picks the time that a tool goes back to, and what the bucket lacks.
func (l *life) prepare(what string) *run {
	r := &run{what: what, checkpoints: l.bucket.checkpoints(time.Time{})}
	if l.chance(l.toTime) {
		// Checkpoints of a quiet cluster are all alike: the operator picks one with news, often a late one.
		var news []*checkpoint
		for i, c := range r.checkpoints {
			if i+1 == len(r.checkpoints) || c.Revision != r.checkpoints[i+1].Revision && !slices.Equal(c.Snapshots, r.checkpoints[i+1].Snapshots) || l.chance(0.1) {
				news = append(news, c)
			}
		}
		r.to = pick(l, news[:min(len(news), pick(l, []int{1, 3, len(news)}))]).at.Add(time.Millisecond).Truncate(time.Millisecond)
		r.what, r.checkpoints = what+" to a time", l.bucket.checkpoints(r.to)
		r.copied = r.checkpoints[0].copied
	}
	c := r.checkpoints[0]
	var indexes []string
	for _, s := range c.Snapshots {
		indexes = append(indexes, fmt.Sprintf("shard %d at index %d", s.Object.Shard, s.Object.Number))
	}
	l.note("%s: checkpoint %d of %s has %s", strings.ToUpper(r.what), c.Number, l.clock(c.at), strings.Join(indexes, ", "))
	l.damage(r, c)
	r.store = l.toolStore()
	return r
}

// damage takes objects out of the bucket.
func (l *life) damage(r *run, c *checkpoint) {
	if len(c.Snapshots) > 0 && l.chance(l.lostSnapshot) {
		if name := pick(l, c.Snapshots).Object; !l.bucket.lost[name] {
			l.note("  its snapshot of shard %d is lost", name.Shard)
			l.bucket.lost[name] = true
			r.repairs = append(r.repairs, l.bucket.take(format.ObjectKey(clusterID, name.Key())), func() { delete(l.bucket.lost, name) })
		}
	}
	r.snapshotLost = slices.ContainsFunc(c.Snapshots, func(s format.CutSnapshot) bool { return l.bucket.lost[s.Object] })
	if l.chance(l.lostMarker) {
		l.note("  %s is lost", format.MarkerKey)
		r.repairs = append(r.repairs, l.bucket.take(format.MarkerKey))
	}
}

// loseSegment takes a segment away for a run that only reads. It is never the last that its shard
// has uploaded, whose loss nobody can notice.
func (l *life) loseSegment(r *run) {
	if l.lostSegments == nil || l.lostSegments.IntN(2) == 0 {
		return
	}
	var list []format.Name
	for _, key := range l.bucket.Keys() {
		if n, err := format.ParseName(strings.TrimPrefix(key, clusterID+"/")); err == nil && n.Kind == format.KindSegment {
			list = append(list, n)
		}
	}
	followed := slices.DeleteFunc(slices.Clone(list), func(n format.Name) bool {
		return !slices.ContainsFunc(list, func(m format.Name) bool { return m.Shard == n.Shard && m.Term == n.Term && m.Number > n.Number })
	})
	if len(followed) > 0 {
		n := followed[l.lostSegments.IntN(len(followed))]
		l.note("  the segment of shard %d that begins at index %d is lost", n.Shard, n.Number)
		r.segmentLost, r.repairs = true, append(r.repairs, l.bucket.take(format.ObjectKey(clusterID, n.Key())))
	}
}

func (r *run) damaged() bool { return r.snapshotLost || r.segmentLost }

func (r *run) repair() {
	for _, undo := range r.repairs {
		undo()
	}
}

// at is the time whose state the run must bring back; zero for all that was uploaded.
func (r *run) at() time.Time {
	if r.to.IsZero() {
		return r.to
	}
	return r.checkpoints[0].at
}

// historyOf is the history that a run goes back into.
func (l *life) historyOf(r *run) *history {
	if r.to.IsZero() {
		return l.history
	}
	return r.checkpoints[0].history
}

// look plans a restore and checks the plan. It returns the history that would follow, or nil if
// the tool refuses or names a gap, for a reason: then the operator repairs the bucket first.
func (l *life) look(r *run) (*restore.Plan, *history) {
	said := &output{}
	plan, err := restore.Look(l.ctx, restore.Options{Store: r.store, To: r.to, Say: said.say})
	l.show(said)
	if err != nil && r.damaged() && errors.Is(err, object.ErrNotFound) {
		l.note("  it is refused: %v", err)
		return nil, nil
	}
	if err != nil {
		l.failf("%s: it is refused: %v", r.what, err)
	}
	if c := r.checkpoints[0]; plan.Cut.Number != c.Number {
		l.failf("%s: it takes checkpoint %d, expected %d", r.what, plan.Cut.Number, c.Number)
	}
	h := l.historyOf(r)
	plan.Gaps = l.gapsOfRecords(r, plan.Gaps)
	l.checkGaps(r, h, plan.Gaps)
	got := l.readPlan(plan, l.bucket)
	a := l.checkPlan(r, h, got, plan.Gaps, said)
	if a.mixed || slices.ContainsFunc(plan.Gaps, func(g restore.Gap) bool { return r.damaged() || g.Topic == "" || g.Partition >= 0 }) {
		return nil, nil
	}
	return plan, h.continued(got, func(e *event) (aborted, partial bool) {
		return a.hidden[e] || e.transaction != nil && a.unseen[e.transaction] != nil && a.seen[e.transaction] == nil, false
	})
}

// gapsOfRecords leaves out the gaps of schemas and snapshots that the life has taken away. They excuse no missing record.
func (l *life) gapsOfRecords(r *run, gaps []restore.Gap) []restore.Gap {
	return slices.DeleteFunc(gaps, func(g restore.Gap) bool {
		ofSchemas := strings.Contains(g.Reason, string(format.FolderSchemaEntries)) || strings.Contains(g.Reason, "schema log")
		ofSnapshot := strings.Contains(g.Reason, "returns from an older snapshot")
		return ofSchemas && l.registry.lost || ofSnapshot && r.damaged()
	})
}

// checkGaps checks that a tool has a reason for saying that the bucket lacks something: damage, two
// topics of one name, a deletion that the checkpoint does not know yet, or one that a recovery has undone in part.
func (l *life) checkGaps(r *run, h *history, gaps []restore.Gap) {
	for _, g := range gaps {
		l.note("  > %v", g)
	}
	for _, g := range gaps {
		namesakes := slices.DeleteFunc(slices.Clone(h.topics), func(t *topic) bool { return t.name != g.Topic })
		inDoubt := g.Partition < 0 && len(namesakes) > 1
		deleted := r.to.IsZero() && slices.ContainsFunc(namesakes, func(t *topic) bool { return t.deleted.After(r.checkpoints[0].at) })
		unlent := strings.Contains(g.Reason, "lent them") && slices.ContainsFunc(namesakes, func(t *topic) bool { return t.halfDeleted })
		if !r.damaged() && !inDoubt && !deleted && !unlent && !lacksReplaced(g) {
			l.failf("%s: a gap in a bucket that has lost nothing: %v", r.what, g)
		}
	}
}

// lacksReplaced tells the gap of values that a transaction has replaced which does not return.
func lacksReplaced(g restore.Gap) bool {
	return strings.HasPrefix(g.Reason, "compacted topics may lack")
}

// names tells whether a gap concerns a partition, or with the number -1 any of its topic. One that
// concerns a shard comes with a gap for each of that shard's partitions.
func names(gaps []restore.Gap, topic string, number int32) bool {
	return slices.ContainsFunc(gaps, func(g restore.Gap) bool {
		return g.Topic == "" && !lacksReplaced(g) && (g.Shard == 0 || number < 0) || g.Topic == topic && (g.Partition < 0 || number < 0 || g.Partition == number)
	})
}

// checkPlan compares what a restore would bring back with a history, but for what the gaps name.
func (l *life) checkPlan(r *run, h *history, got *cluster, gaps []restore.Gap, said *output) *audit {
	a, c, covered := l.newAudit(r.what), r.checkpoints[0], l.bucket.covers(r.checkpoints)
	a.abortsHalves = said.has("count as aborted")
	deletedBefore := c.at
	if r.snapshotLost && said.has("is not in the checkpoint") {
		deletedBefore = time.Time{} // the operator is told that it may have been deleted
	}
	a.topics(h, got, deletedBefore, func(t *topic) bool {
		if !r.to.IsZero() {
			return t.existsAt(c.at)
		}
		if r.copied != nil { // a deletion since has not reached the copy, but a new topic of the name may have
			return t.existsAt(c.at) && (t.deleted.IsZero() || !said.has(fmt.Sprintf("the one with id %x does not return", t.id[:])))
		}
		return t.deleted.IsZero() && (t.existsAt(c.at) || t.hasDue(nothing, time.Time{}) && !names(gaps, t.name, -1))
	})
	known := covered
	if r.damaged() && said.has("an older snapshot is taken") {
		known = nothing // the operator was told, and only what was uploaded is due
	}
	wants := map[*partitionLog]wanted{}
	var returned []*partitionLog
	for _, t := range h.topics {
		for _, p := range t.partitions {
			if got.topics[t.id] == nil || r.snapshotLost && names(gaps, t.name, p.number) || t.compacted && slices.ContainsFunc(gaps, lacksReplaced) {
				continue
			}
			w, k := p.wanted(covered, r.at()), p.wanted(known, r.at())
			if w.deleted, w.known = k.deleted, k.known; r.to.IsZero() && !t.deleted.IsZero() {
				w = wanted{from: p.start} // the shards have let go of it, each at its own time
			}
			if names(gaps, t.name, p.number) && len(got.of(p).gaps) == 0 {
				w.to = w.from
			}
			if r.copied != nil {
				w.to = min(w.to, r.copied[p])
			}
			a.mixed = h.recovered && got.of(p).dropSequel(p, w.known) || a.mixed
			wants[p], returned = w, append(returned, p)
		}
	}
	complete := dueAfterRestore(h, wants, known, c.at)
	due := func(x *transaction) bool {
		// A recovery leaves offsets of transactions that it has lost. A slot that goes back for
		// those takes the transactions of its later producers along.
		goesBack := h.afterLoss && x.producer.slot != 0 && said.has(fmt.Sprintf("coordinator slot %d return as an older", x.producer.slot))
		return complete(x) && !goesBack && !r.segmentLost // whose markers cannot be counted
	}
	for _, p := range returned {
		a.partition(p, got.of(p), wants[p], due)
	}
	if a.mixed {
		return a
	}
	warned := warnings{
		partial: said.doubts,
		ofCopy:  r.copied != nil,
		ahead:   said.has("may have committed offsets of transactions that do not return"),
		behind:  r.snapshotLost && said.has("without the offsets that groups have committed since"),
	}

	// A restore gives these warnings for an idle shard too. They excuse nothing while each has had its leader.
	if l.shardWasLost {
		warned.apart, warned.forgotten = said.doubtsSpan, said.doubtsForgotten
	}
	a.whole(h, got, warned)
	if r.damaged() && len(gaps) > 0 {
		known = nothing
	}
	a.offsets(h, got, known)
	return a
}

// dryRun checks what a restore would bring back if all brokers were lost now.
func (l *life) dryRun() {
	r := l.prepare("restore --dry-run")
	l.loseSegment(r)
	l.look(r)
	r.repair()
}

// giveUpRestore runs a restore while the cluster lives. It must be refused, and change nothing.
func (l *life) giveUpRestore() {
	l.checkpoint() // the sign of life
	r := l.prepare("restore of a cluster that lives")
	plan, _ := l.look(r)
	r.repair()
	if plan == nil {
		return
	}
	if err := plan.Carry(l.ctx, restore.Options{Store: l.bucket, To: r.to, Say: (&output{}).say}, restore.Quiet); !errors.Is(err, restore.ErrLives) {
		l.failf("%s: expected %v, found %v", r.what, restore.ErrLives, err)
	}
	l.sleep(time.Millisecond - time.Duration(time.Now().Nanosecond())%time.Millisecond)
}

// restore loses all brokers, and brings the cluster back from the bucket.
func (l *life) restore() {
	l.note("all brokers are lost")
	l.stop()
	l.restoreStopped()
}

func (l *life) restoreStopped() {
	l.sleep(pick(l, []time.Duration{time.Second, 3 * time.Minute, 2 * time.Hour}))
	if l.chance(l.copied) {
		l.note("the bucket is copied, which gives all objects a new time")
		l.bucket.copyAll()
		l.sleep(time.Second)
	}
	l.loseNewestSchemas()
	// The operator may think again, before any broker has started.
	for restored := false; !restored || l.chance(0.15); {
		r := l.prepare("restore")
		plan, next := l.look(r)
		if plan == nil && !restored && r.to.IsZero() && len(r.repairs) == 0 {
			l.note("the life ends here: the tool has named a gap that no repair closes")
			return
		}
		if plan == nil {
			r.repair()
			continue
		}
		l.history, l.copies, restored = next, nil, true
		l.must(plan.Carry(l.ctx, restore.Options{Store: r.store, To: r.to, Say: (&output{}).say}, restore.Quiet))
		l.sleep(time.Second - time.Duration(time.Now().Nanosecond())%time.Millisecond)
	}
	l.note("brokers start with empty data directories")
	if err := l.start(l.join()); err != nil {
		l.failf("the restored cluster does not start: %v", err)
	}
	l.checkRunning()
	l.useRegistry(true)
	l.newClients()
}
