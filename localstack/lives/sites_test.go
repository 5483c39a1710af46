package lives

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/partition"
	"thermocline/ingest/replay"
	"thermocline/ingest/restore"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
)

var siteSeeds = flag.Uint64("lives.sites", 6, "how many lives with promotions to run")

// The mistakes that are planted in what a promotion writes.
const (
	noFence       bug = "the old site is not told"
	copierGoesOn  bug = "the copier is not ended"
	noSkip        bug = "no offsets are skipped"
	earlyHandover bug = "a shard takes a write after its last snapshot"
)

func TestSites(t *testing.T) {
	previous := debug.SetGCPercent(800)
	t.Cleanup(func() { debug.SetGCPercent(previous) })

	pages := startPagedServer(t)
	for seed := *firstSeed; seed < *firstSeed+*siteSeeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { withSites(newLife(t, seed, pages), noBug).run() })
		})
	}
}

func TestSitesThatOnceFailed(t *testing.T) {
	pages := startPagedServer(t)
	for _, seed := range []uint64{44, 7065, 7066, 9291, 9456, 11048, 11182, 12234, 12333, 14202, 16107, 16210, 16211, 16248, 16270, 16606, 16634} {
		synctest.Test(t, func(t *testing.T) { withSites(newLife(t, seed, pages), noBug).run() })
	}
}

func TestPlantedBugsOfPromotionsAreFound(t *testing.T) {
	const livesMax = 30
	pages := startPagedServer(t)

	for planted, want := range map[bug]string{
		noFence:       "the old site takes writes",
		copierGoesOn:  "the old copier",
		noSkip:        "means two records",
		earlyHandover: "planned promotion",
	} {
		t.Run(string(planted), func(t *testing.T) {
			t.Parallel()

			var found caught
			for seed := uint64(1); found == "" && seed <= livesMax; seed++ {
				synctest.Test(t, func(t *testing.T) {
					defer func() {
						if reason := recover(); reason != nil {
							found = reason.(caught)
						}
					}()
					withSites(newLife(t, seed, pages), planted).run()
				})
			}

			if !strings.Contains(string(found), want) {
				t.Errorf("expected a failure with %q within %d lives, found %q", want, livesMax, found)
			}
		})
	}
}

// withSites has the copy promoted now and then. The replaced site's store becomes the next copy, so every
// second promotion goes back.
func withSites(l *life, planted bug) *life {
	l.promotes = true
	return withBackup(l, planted)
}

// replacedSite is what a promotion leaves behind.
type replacedSite struct {
	machine *machine
	bucket  *bucket
	history *history
	owner   string
}

// promote moves the cluster to the other site, if the copy allows that.
func (l *life) promote() {
	b := l.backup
	if len(b.checkpointsIn(b.shadow)) == 0 || l.chance(0.3) {
		l.checkpoint()
		b.catchUp()
	}

	copied := b.checkpointsIn(b.shadow)
	owner := l.broker.view.Cluster().Info.Owner
	if len(copied) == 0 || copied[0].Owner != owner || len(l.bucket.lost) > 0 {
		return
	}

	if l.chance(0.4) {
		l.promoteAsPlanned(owner)
	} else {
		l.promoteAfterLoss(owner)
	}
}

// promotion opens the copy. A planted bug keeps one of the promotion's objects from it.
func (l *life) promotion(old object.Store) *restore.Promotion {
	store := forgetful{l.backup.store, map[bug]string{noFence: "/handovers/", copierGoesOn: "/promoted"}[l.backup.bug]}
	p := &restore.Promotion{Copy: store, Old: old, Say: (&output{}).say}

	done, err := p.Open(l.ctx)
	if l.must(err); done {
		l.failf("a copy that nobody has promoted counts as promoted")
	}
	return p
}

// forgetful drops the objects whose keys have a part, but for the ends of partitions.
type forgetful struct {
	object.Store
	part string
}

// Put implements object.Store.
func (s forgetful) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if s.part != "" && strings.Contains(key, s.part) && !strings.HasSuffix(key, ".ends") {
		return nil
	}
	return s.Store.Put(ctx, key, body, o)
}

// promoteAfterLoss loses the site, whatever the copier is doing.
func (l *life) promoteAfterLoss(owner string) {
	b := l.backup
	got, a := b.checkRestore(b.checkpointsIn(b.shadow), time.Time{})
	if a.mixed || a.gaps || a.overtaken {
		return
	}

	l.note("THE SITE IS LOST, and the copy is promoted")
	old := replacedSite{l.clone(l.stop()), l.bucket, l.history, owner}
	next := old.history.continued(got, func(e *event) (aborted, partial bool) {
		return a.hidden[e] || e.transaction != nil && a.unseen[e.transaction] != nil && a.seen[e.transaction] == nil, false
	})
	next.abortAlike(a.hidden)

	// The model has an event for each offset, so the skip is only just enough.
	p := l.promotion(nil)
	p.Skip = 1
	for _, part := range old.history.partitions() {
		if b.bug != noSkip {
			p.Skip = max(p.Skip, part.end-got.of(part).end+1)
		}
	}
	_, partitions, _, err := p.AfterLoss(l.ctx)
	l.must(err)

	l.skip(next, partitions)
	l.checkNoOffsetTwice(old.history, next)
	l.resumeOldCopier()

	promoted := l.promotedBucket()
	returns := l.chance(0.7)
	if returns {
		l.returnTo(old, promoted, got)
	}

	// The promoted store has checkpoints of the old site, but not all that was uploaded after them.
	for _, t := range old.history.topics {
		for _, part := range t.partitions {
			for _, e := range part.events {
				e.uploaded = e.uploaded && e.offset < got.of(part).end
			}
		}
	}

	l.goOnAt(promoted, next)
	l.failBackTo(old, returns, false)
}

// skip adds the offsets that the partitions leave out to a history.
func (l *life) skip(h *history, partitions []restore.Returning) {
	for _, p := range h.partitions() {
		i := slices.IndexFunc(partitions, func(r restore.Returning) bool { return r.Topic == p.topic.name && r.Partition == p.number })
		if i < 0 || partitions[i].End != p.end {
			l.failf("promote says of %v, which returns up to offset %d: %+v", p, p.end, partitions)
		}
		for p.end < partitions[i].SkipsTo {
			p.add(&event{entry: entry{at: time.Now()}, kind: markerEvent, offset: p.end, uploaded: true})
		}
	}
}

func (l *life) checkNoOffsetTwice(old, next *history) {
	for _, p := range next.partitions() {
		for _, was := range old.partitions() {
			if was.key() == p.key() && p.end < was.end {
				l.failf("offset %d of %v means two records: the old site has given it out", p.end, p)
			}
		}
	}
}

// resumeOldCopier lets a round go on that the promotion has come into, and begins another. Both must be refused.
func (l *life) resumeOldCopier() {
	b := l.backup
	if r := b.running; r != nil {
		close(r.resume)
		l.note("  the old copier's round has ended with: %v", <-r.ended)
		r.cancel()
		b.running = nil
	}

	_, err := restore.NewCopier(restore.CopyOptions{From: l.bucket.Store, To: b.store}).Round(l.ctx)
	if !errors.Is(err, restore.ErrCopyPromoted) {
		l.failf("the old copier: expected %v, found %v", restore.ErrCopyPromoted, err)
	}
}

// promotedBucket is the copy as a cluster's bucket. Its newest checkpoint is the promotion's.
func (l *life) promotedBucket() *bucket {
	b := &bucket{Store: l.backup.store, life: l, lost: map[format.Name]bool{}, uncommitted: maps.Clone(l.bucket.uncommitted)}
	for _, key := range b.Keys() {
		if _, err := format.ParseCutKey(clusterID, key); err != nil {
			continue
		}

		cut, err := format.ParseCut(b.read(key))
		l.must(err)
		same := func(c *checkpoint) bool { return c.Number == cut.Number && c.Owner == cut.Owner }
		if i := slices.IndexFunc(l.bucket.written, same); i >= 0 {
			c := *l.bucket.written[i]
			c.copied = l.backup.owedAt[c.Number]
			b.written = append(b.written, &c)
		} else {
			b.written = append(b.written, &checkpoint{Cut: cut, at: time.Now()})
		}
	}
	return b
}

// goOnAt starts the brokers of the promoted site.
func (l *life) goOnAt(promoted *bucket, next *history) {
	promoted.written[len(promoted.written)-1].history = next
	l.bucket, l.history, l.copies = promoted, next, nil
	l.sleep(time.Second - time.Duration(time.Now().Nanosecond())%time.Millisecond)

	// Schemas that the copy lacks are gone, and the former clusters stay with their store.
	r := l.registry
	kept := l.schemaEntries()
	for key, id := range r.given {
		if !slices.Contains(kept, key) {
			r.due[id] = false
			delete(r.given, key)
		}
	}
	r.clusters = nil

	if err := l.start(l.join()); err != nil {
		l.failf("the promoted site does not start: %v", err)
	}
	l.checkRunning()
	l.useRegistry(true)
	l.newClients()
}

// fence looks once into the stores, as a broker of the life of an owner does before it serves.
func (l *life) fence(owner string, copied object.Store) *restore.Fence {
	open := func(context.Context) (object.Store, error) { return unclosable{copied}, nil }
	f := restore.NewFence(restore.FenceOptions{Cluster: clusterID, Owner: owner, Store: l.bucket, OpenCopy: open, Logger: quiet})
	l.runFor(0, f.Run)
	return f
}

// unclosable hides a store's Close from one who opens and closes it.
type unclosable struct{ object.Store }

// handOver does what leaders do once their site is closed.
func (l *life) handOver(token uint64) {
	l.settleMoves()
	l.tellDecided()
	for _, s := range l.broker.leaders {
		s.do(&partition.Close{Token: token})
		s.upload()
		s.snapshot()
	}

	for _, p := range l.somePartitions(1) {
		s := l.writable(p.key())
		if l.backup.bug == earlyHandover {
			s.do(&partition.Close{})
			l.produceTo(p)
			continue
		}

		record := batch.NewBuilder(batch.BuilderOptions{}).Add(time.Now().UnixMilli(), nil, []byte("late")).Build()
		if _, err := s.Commit(l.ctx, &partition.Produce{Key: p.key(), Batch: record}); !errors.Is(err, partition.ErrClosed) {
			l.failf("a write to a closed shard: expected %v, found %v", partition.ErrClosed, err)
		}
	}
}

// returnTo starts the old site again. It must refuse writes, and give up what only it has.
func (l *life) returnTo(old replacedSite, promoted *bucket, got *cluster) {
	l.note("the old site returns")
	f := l.fence(old.owner, promoted.Store)
	if f.Refusal() == nil || !f.Stored().Final() {
		l.failf("the old site takes writes, or forgets the promotion when the copy is out of reach")
	}

	if err := l.start(old.machine); err != nil {
		l.failf("the old site does not start: %v", err)
	}
	l.handOver(f.Stored().Token)
	l.checkpoint()
	l.checkExport(promoted, got, l.checkRunning())
	l.stop()
}

// checkExport checks that an export has exactly the records that the old site shows, and the promoted one does not.
func (l *life) checkExport(promoted *bucket, kept, old *cluster) {
	ends, err := restore.ReadEnds(l.ctx, promoted, l.bucket)
	l.must(err)
	listed, complete, err := ends.LeftBehind(l.ctx, l.bucket)
	if l.must(err); !complete {
		l.failf("the old site has closed and uploaded everything, and that is not seen")
	}

	for _, p := range l.history.partitions() {
		if old.of(p) == nil {
			continue // in the middle of a move
		}
		exported := l.export(p, ends)
		isListed := slices.ContainsFunc(listed, func(x restore.LeftBehind) bool { return x.Topic == p.topic.name && x.Partition == p.number })

		for offset, r := range old.of(p).records {
			_, survives := kept.of(p).records[offset]
			compactedAway := p.topic.compacted && offset < kept.of(p).end
			if !survives && !compactedAway && offset >= kept.of(p).start && (exported[offset] != r || !isListed) {
				l.failf("offset %d of %v is only at the old site, and is not exported or not listed", offset, p)
			}
		}
		for offset := range exported {
			if _, survives := kept.of(p).records[offset]; survives {
				l.failf("offset %d of %v is exported, although the promoted site has it", offset, p)
			}
		}
	}
}

func (l *life) export(p *partitionLog, ends *restore.Ends) map[int64]record {
	found, err := replay.Find(l.ctx, l.bucket, p.topic.name, time.Time{})
	l.must(err)
	found.Partitions = slices.DeleteFunc(found.Partitions, func(x replay.Partition) bool { return x.Number != p.number })

	after := func(int32) (int64, []format.AbortedTransaction) { return ends.Of(p.key()) }
	reader := replay.New(l.bucket, found, replay.Options{From: replay.Always, To: replay.Forever, ReadCommitted: true, After: after})

	exported := map[int64]record{}
	l.must(reader.Run(l.ctx, func(int32) (replay.Sink, func() error) {
		return func(offset int64, x *batch.Record) error {
			exported[offset] = record{string(x.Key), string(x.Value)}
			return nil
		}, func() error { return nil }
	}))
	return exported
}

// failBackTo makes the replaced site's store the copy.
func (l *life) failBackTo(old replacedSite, handedOver, lossless bool) {
	l.note("the replaced site's store becomes the copy")
	o := restore.CopyOptions{From: l.bucket.Store, To: old.bucket.Store, Say: (&output{}).say}
	if _, err := restore.NewCopier(o).Round(l.ctx); !errors.Is(err, restore.ErrCopyRefused) {
		l.failf("a copy into the replaced site's store: expected %v, found %v", restore.ErrCopyRefused, err)
	}

	left, _, err := restore.Rejoin(l.ctx, o, false)
	if err == nil && !handedOver {
		l.failf("the store of a site that never returned is discarded unasked")
	}
	if errors.Is(err, restore.ErrLeftBehind) && !lossless {
		l.note("  it has more: %+v", left)
		_, _, err = restore.Rejoin(l.ctx, o, true)
	}
	l.must(err)
	l.sleep(time.Millisecond - time.Duration(time.Now().Nanosecond())%time.Millisecond)

	b := l.backup
	b.empty()
	b.store, b.shadow = old.bucket.Store, memory.New(memory.Options{})
	for _, key := range b.store.Keys() {
		body := old.bucket.read(key)
		l.must(b.shadow.Put(l.ctx, key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))
	}
}

// promoteAsPlanned hands the cluster over. All that was acknowledged must be at the other site.
func (l *life) promoteAsPlanned(owner string) {
	b := l.backup
	l.restart() // every shard needs a leader
	l.checkpoint()
	if !b.catchUp() {
		return
	}

	// A round that was held for long has brought the checkpoint, and the next has found nothing to write. The
	// promotion refuses so old a copy, and tells the operator to run the copier.
	if l.promotion(l.bucket.Store).Age() > 10*time.Minute {
		b.copier = nil
		if !b.catchUp() {
			return
		}
	}

	l.settleMoves()
	l.tellDecided()
	if slices.ContainsFunc(l.producers, func(p *producer) bool { return p.open != nil && p.open.decided }) {
		return // the real coordinator's slot would tell the promotion of that
	}

	l.note("A PLANNED PROMOTION")
	p := l.promotion(l.bucket.Store)
	var plan *restore.Plan
	ended := make(chan error, 1)
	go func() {
		var err error
		plan, _, err = p.Planned(l.ctx, 5*time.Minute)
		ended <- err
	}()

	l.sleep(time.Millisecond)
	select {
	case err := <-ended:
		l.failf("the planned promotion has ended before the old site closed: %v", err)
	default:
	}

	f := l.fence(owner, b.store)
	if f.Refusal() == nil {
		l.failf("the old site takes writes during a planned promotion")
	}
	l.broker.closing.Store(true)
	l.handOver(f.Stored().Token)
	l.must(<-ended)

	old := replacedSite{l.stop(), l.bucket, l.history, owner}
	got := l.readPlan(plan, b.store)
	a := l.newAudit("the planned promotion")
	a.topics(old.history, got, time.Now(), func(t *topic) bool { return t.deleted.IsZero() })
	for _, part := range old.history.partitions() {
		a.partition(part, got.of(part), wanted{part.start, part.end, part.start, part.end}, func(*transaction) bool { return true })
	}
	a.whole(old.history, got, warnings{partial: func(*transaction) bool { return false }, ahead: old.history.afterLoss})
	a.offsets(old.history, got, everything)

	next := old.history.continued(got, func(e *event) (bool, bool) { return false, e.partial })
	var producers []*producer
	for _, p := range l.producers {
		producers = append(producers, p.goingOnIn(next))
	}

	l.resumeOldCopier()
	l.goOnAt(l.promotedBucket(), next)
	l.producers = producers
	l.failBackTo(old, true, !l.namesakeWasKept)
}

// goingOnIn returns the producer as the next history has it, with its sequences and its open transaction.
func (p *producer) goingOnIn(next *history) *producer {
	same := func(old *partitionLog) *partitionLog {
		list := next.partitions()
		if i := slices.IndexFunc(list, func(part *partitionLog) bool { return part.key() == old.key() }); i >= 0 {
			return list[i]
		}
		return old // Its topic was deleted.
	}

	q := &producer{id: p.id, slot: p.slot, number: p.number, sequences: map[*partitionLog]int32{}}
	for part, sequence := range p.sequences {
		q.sequences[same(part)] = sequence
	}
	if p.open == nil {
		return q
	}

	q.open = &transaction{producer: q, number: p.number, markers: map[*partitionLog]*event{}}
	next.transactions = append(next.transactions, q.open)
	for _, old := range p.open.partitions {
		part := same(old)
		q.open.partitions = append(q.open.partitions, part)

		for _, e := range part.events {
			isOpen := func(was *event) bool { return was.transaction == p.open && was.offset == e.offset }
			if part != old && e.kind == recordEvent && slices.ContainsFunc(old.events, isOpen) {
				e.transaction, e.aborted = q.open, false
			}
		}
	}
	return q
}
