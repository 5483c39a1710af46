package retention

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/ingest/partition"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object/faulty"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

const skipped = 3_000_000_000 // more than one batch covers

// play writes a history: r is a record, s a skip, t a skip that an upload tears in two,
// m the marker of a transaction, | an upload, and + two days.
func (w *world) play(k partition.Key, history string) {
	for _, step := range history {
		v, _ := w.set.View(k)
		switch step {
		case 'r':
			w.write(k, 100, w.unix())
		case 's', 't':
			for _, command := range (partition.Skip{Key: k, From: v.LogEnd, To: v.LogEnd + skipped}).Commands() {
				if w.must(command); step == 't' {
					w.seal()
				}
			}
		case 'm':
			number := uint64(v.LogEnd) + 1
			w.must(&partition.BeginTransaction{Key: k, ProducerID: 7, Number: number})
			w.must(&partition.EndTransaction{Key: k, ProducerID: 7, Number: number, Partitions: 1})
		case '|':
			w.seal()
		case '+':
			w.pass(2 * day)
		}
	}
}

// lookAfterALoss has yet to run.
func (w *world) lookAfterALoss(k partition.Key, store *index.Reader) *look {
	v, _ := afterALoss{w}.View(k)
	return &look{store: store, limits: w.limits[k.Topic], now: w.unix(), view: &v, measure: true}
}

func TestASkipGoesOnlyWithTheRecordBehindIt(t *testing.T) {
	for history, want := range map[string]int64{
		"r|s|+":       1,
		"r|t|+":       1,
		"r|s|s|+":     1,
		"r|ss|+":      1,
		"r|s|+r":      1,
		"r|s|+r|":     1,
		"r|s|m|+":     1,
		"r|sm|+":      1,
		"r|s+r|":      1,
		"rs|+":        1,
		"r|s|r+":      skipped + 2,
		"rm|+r|":      2,
		"rm|m|+":      3,
		"s|+":         0,
		"r|s|r|+":     skipped + 2,
		"r|s|r|+r":    skipped + 2,
		"r|sr|s|+":    skipped + 2,
		"r|s|r|s|+r|": skipped + 2,
	} {
		w, k := newWorld(t, 1), key(1, 0)
		w.create(k, Limits{Age: day.Milliseconds(), Bytes: -1, Ahead: -1})
		w.play(k, history)

		// The second look finds the state that the first has left.
		for range 2 {
			l := w.lookAfterALoss(k, w.reader)
			if err := l.run(t.Context()); err != nil || l.start != want {
				t.Fatalf("%s: expected the log to begin at %d, found %d, %v", history, want, l.start, err)
			}

			w.must(&partition.MoveLogStarts{Starts: []partition.LogStart{{Ref: l.view.Ref, Offset: l.start, Freed: l.freed}}})
			if after, _ := w.set.View(k); after.HotBytes+after.ColdBytes != l.bytes {
				t.Errorf("%s: expected %d bytes to stay, found %d", history, l.bytes, after.HotBytes+after.ColdBytes)
			}
		}
	}
}

func TestASkipOutlastsALimitOfBytes(t *testing.T) {
	w, k := newWorld(t, 1), key(1, 0)
	w.create(k, Limits{Age: -1, Bytes: 1, Ahead: -1})
	w.play(k, "r|s|r|")

	l, record := w.lookAfterALoss(k, w.reader), w.model[k].batches[0]
	if err := l.run(t.Context()); err != nil || l.start != 1 || l.freed != record.bytes {
		t.Errorf("expected the log to begin at 1 with %d bytes less, found %d and %d, %v", record.bytes, l.start, l.freed, err)
	}
}

// The last timestamp is too far ahead to count, so the skip is as old as the upload. The record behind it is younger.
func TestASkipStaysWithAYoungerRecordOfItsExtent(t *testing.T) {
	w, k := newWorld(t, 1), key(1, 0)
	w.create(k, Limits{Age: day.Milliseconds(), Bytes: -1, Ahead: -1})
	w.play(k, "r|s")
	w.write(k, 100, w.unix()+ms(day))
	w.write(k, 100, w.unix()+ms(100*day))
	w.seal()
	w.pass(day + day/2)

	l := w.lookAfterALoss(k, w.reader)
	if err := l.run(t.Context()); err != nil || l.start != 1 {
		t.Errorf("expected the log to begin at 1, found %d, %v", l.start, err)
	}
}

func TestAnOutageDoesNotPassForALogWithoutASkip(t *testing.T) {
	for answered, over := int64(0), false; !over; answered++ {
		synctest.Test(t, func(t *testing.T) {
			w, k := newWorld(t, 1), key(1, 0)
			w.create(k, Limits{Age: day.Milliseconds(), Bytes: -1, Ahead: -1})
			w.play(k, "r|s|+")

			store := faulty.New(w.store, 1)
			store.SetHook(func(op faulty.Op) error {
				if op.N > answered {
					return faulty.ErrAway
				}
				return nil
			})
			reader := index.NewReader(store, index.Options{Cluster: "c"})
			defer reader.Close()

			l := w.lookAfterALoss(k, reader)
			over = l.run(t.Context()) == nil
			if over && l.start != 1 || !over && answered > 100 {
				over = true
				t.Errorf("an outage after %d requests: expected the log to begin at 1, found %d", answered, l.start)
			}
		})
	}
}

func TestAKeptSkipMakesNoLookDueBeforeTheRecordBehindItDoes(t *testing.T) {
	for _, limits := range []Limits{{Age: ms(time.Hour), Bytes: -1, Ahead: -1}, {Age: -1, Bytes: 1, Ahead: -1}} {
		w, k := newWorld(t, 1), key(1, 0)
		w.create(k, limits)
		w.play(k, "r|s|+")

		worker := &worker{o: Options{Shard: afterALoss{w}, Store: w.reader, Stats: &w.stats, Now: w.now, Limits: w.limitsOf}}
		expectLooks := func(when string, want int64) {
			w.stats.Looks.Store(0)
			for range 3 {
				w.pass(10 * time.Minute)
				if err := worker.pass(t.Context(), true); err != nil {
					t.Fatal(err)
				}
			}
			if looks := w.stats.Looks.Load(); looks != want {
				t.Errorf("%+v, %s: expected %d looks, found %d", limits, when, want, looks)
			}
		}

		expectLooks("with only the skip", 1)
		w.play(k, "r|")
		expectLooks("with a record behind it", 1)

		w.play(k, "+r|")
		expectLooks("when that goes", 1)
		if v, _ := w.set.View(k); v.LogStart != skipped+2 {
			t.Errorf("%+v: expected the log to begin at the last record, found %d", limits, v.LogStart)
		}
	}
}

// afterALoss gives the partitions the leader epoch of a restored cluster.
type afterALoss struct{ *world }

// View implements Shard.
func (a afterALoss) View(k partition.Key) (partition.View, bool) {
	v, found := a.set.View(k)
	v.Epoch = int32(shard.FirstTerm(1))
	return v, found
}

func TestRecordsThatExpireAfterALossAreNotRead(t *testing.T) {
	w, k := newWorld(t, 1), key(1, 0)
	w.create(k, Limits{Age: day.Milliseconds(), Bytes: -1, Ahead: -1})
	w.play(k, "r|r|+")

	l := w.lookAfterALoss(k, w.reader)
	l.store = unread{w.reader}
	if err := l.run(t.Context()); err != nil || l.start != 2 {
		t.Errorf("expected the log to begin at 2, found %d, %v", l.start, err)
	}
}

// unread has only the directory.
type unread struct{ *index.Reader }

// EachBatch implements Store.
func (unread) EachBatch(context.Context, *index.Extent, func(batch.Batch) bool) error {
	return errors.New("an extent was read")
}

func TestTheLogBeginsBehindTheLastRecordThatExpiresInACompactedPartition(t *testing.T) {
	// o is an old record, y a young one, and x a record that compaction removes. The rest is as in play.
	for history, want := range map[string]int64{
		"xx|xy|":      0,
		"xx|y|":       0,
		"o|xx|y|":     1,
		"o|o|x|x|xy|": 2,
		"oxxy|":       1,
		"ox|xy|":      1,
		"om|+x|y|":    1,
		"o|x|o|y|":    3,
		"o|x|o|x|x|":  3,
	} {
		w, k := newWorld(t, 1), key(1, 0)
		w.create(k, Limits{Age: ms(day), Bytes: -1, Ahead: -1})

		var removed []int64
		for _, step := range history {
			v, _ := w.set.View(k)
			switch step {
			case 'o':
				w.write(k, 100, w.unix()-ms(2*day))
			case 'x':
				removed = append(removed, v.LogEnd)
				w.write(k, 100, w.unix())
			case 'y':
				w.write(k, 100, w.unix())
			default:
				w.play(k, string(step))
			}
		}

		filter := func(b batch.Batch) (batch.Batch, error) {
			if slices.Contains(removed, b.BaseOffset()) {
				return nil, nil
			}
			return b, nil
		}
		v, _ := w.set.View(k)
		if err := w.sealer.Clean(t.Context(), map[format.PartitionRef]*tiering.Cleaning{v.Ref: {UpTo: v.LogEnd, Filter: filter}}); err != nil {
			t.Fatal(err)
		}

		for range 2 {
			v, _ := w.set.View(k)
			v.CleanedTo = v.LogEnd
			l := look{store: w.reader, limits: w.limits[k.Topic], now: w.unix(), view: &v}
			if err := l.run(t.Context()); err != nil || l.start != want {
				t.Errorf("%s: expected the log to begin at %d, found %d, %v", history, want, l.start, err)
			}
			w.must(&partition.MoveLogStarts{Starts: []partition.LogStart{{Ref: v.Ref, Offset: l.start, Freed: l.freed}}})
		}
	}
}

// Two shards hold the log: the first lends an expired record at 0, and the second begins with offsets that compaction has emptied.
func TestAHoleAtTheStartOfAShardDoesNotKeepTheRecordsBeforeTheMove(t *testing.T) {
	w, lent, own := newWorld(t, 1), key(1, 0), key(1, 1)
	limits := Limits{Age: ms(day), Bytes: -1, Ahead: -1}
	w.create(lent, limits)
	w.create(own, limits)
	w.play(lent, "r|+")
	w.play(own, "r|r|r|")

	v, _ := w.set.View(own)
	theLast := func(b batch.Batch) (batch.Batch, error) {
		if b.BaseOffset() < 2 {
			return nil, nil
		}
		return b, nil
	}
	if err := w.sealer.Clean(t.Context(), map[format.PartitionRef]*tiering.Cleaning{v.Ref: {UpTo: v.LogEnd, Filter: theLast}}); err != nil {
		t.Fatal(err)
	}

	reader := index.NewReader(w.store, index.Options{Cluster: "c", Lender: func(context.Context, uint32) (*format.Manifest, error) { return w.set.Manifest(), nil }})
	defer reader.Close()

	lender, _ := w.set.View(lent)
	v, _ = w.set.View(own)
	v.CleanedTo, v.Loans = v.LogEnd, []format.Loan{{Shard: 1, Ref: lender.Ref, End: 1}}

	l := look{store: reader, limits: limits, now: w.unix(), view: &v}
	if err := l.run(t.Context()); err != nil || l.start != 1 {
		t.Errorf("expected the log to begin at 1, found %d, %v", l.start, err)
	}
}

func TestAMarkerKeepsNoExpiredRecordBehindIt(t *testing.T) {
	// Each is one extent, whose newest record is young.
	for history, want := range map[string]int64{"rmr+r|": 3, "rmrmm+r|": 3, "rm+r|": 1} {
		w, k := newWorld(t, 1), key(1, 0)
		w.create(k, Limits{Age: ms(day), Bytes: -1, Ahead: -1})
		w.play(k, history)

		v, _ := w.set.View(k)
		l := look{store: w.reader, limits: w.limits[k.Topic], now: w.unix(), view: &v}
		if err := l.run(t.Context()); err != nil || l.start != want || l.due != l.end(w.unix()) {
			t.Errorf("%s: expected the log to begin at %d for a day, found %d for %d ms, %v", history, want, l.start, l.due-w.unix(), err)
		}
	}
}

// Offset 1 is a marker, and 3 is empty.
func TestAMarkerBetweenRecordsDoesNotStandForAnEmptyOffsetBehindThem(t *testing.T) {
	w, k := newWorld(t, 1), key(1, 0)
	w.create(k, Limits{Age: ms(day), Bytes: -1, Ahead: -1})
	w.play(k, "rmr|")
	w.must(&partition.Produce{Key: k, Batch: batch.Gap(3, 4, 0)})
	w.play(k, "|+r|")

	v, _ := w.set.View(k)
	v.CleanedTo = v.LogEnd
	l := look{store: w.reader, limits: w.limits[k.Topic], now: w.unix(), view: &v}
	if err := l.run(t.Context()); err != nil || l.start != 3 {
		t.Errorf("expected the log to begin at 3, found %d, %v", l.start, err)
	}
}

// A group that trims what it has read stands before the marker.
func TestAMarkerStaysAsLongAsTheTrimmedRecordBeforeItWould(t *testing.T) {
	w, k := newWorld(t, 1), key(1, 0)
	w.create(k, Limits{Age: ms(day), Bytes: -1, Ahead: -1})
	w.play(k, "rm|")
	w.must(&partition.DeleteRecords{Key: k, Offset: 1})

	for _, want := range []int64{1, 2} {
		v, _ := w.set.View(k)
		l := look{store: w.reader, limits: w.limits[k.Topic], now: w.unix(), view: &v}
		if err := l.run(t.Context()); err != nil || l.start != want {
			t.Errorf("expected the log to begin at %d, found %d, %v", want, l.start, err)
		}
		w.play(k, "+")
	}
}

func TestACompactedBatchThatCannotBeReadExpiresWhole(t *testing.T) {
	whole := batch.NewBuilder(batch.BuilderOptions{BaseOffset: 10}).Add(1, nil, nil).Add(1, nil, nil).Build()
	b, err := batch.Retain(whole, batch.KeepHorizon, func(r batch.Record) bool { return r.OffsetDelta == 0 })
	if err != nil {
		t.Fatal(err)
	}

	b[batch.HeaderLen] = 0x7e // The record is longer than the batch.
	if last := lastRecordOf(b); last != 11 {
		t.Errorf("expected the batch's last offset 11, found %d", last)
	}
}

func TestAnExtentWithoutRecordsKeepsNoExpiredRecordBehindIt(t *testing.T) {
	// The markers are uploaded now, as after a rewrite. A record of that age follows them.
	for age, want := range map[time.Duration]int64{2 * day: 3, day / 2: 0} {
		w, k := newWorld(t, 1), key(1, 0)
		w.create(k, Limits{Age: ms(day), Bytes: -1, Ahead: -1})
		w.play(k, "m|m|")
		w.write(k, 100, w.unix()-ms(age))
		w.play(k, "|r|")

		due := w.unix() + ms(day) + 1
		if want == 0 {
			due -= ms(age)
		}

		v, _ := w.set.View(k)
		l := look{store: w.reader, limits: w.limits[k.Topic], now: w.unix(), view: &v}
		if err := l.run(t.Context()); err != nil || l.start != want || l.due != due {
			t.Errorf("with a record of %v: expected the log to begin at %d until %d, found %d until %d, %v", age, want, due, l.start, l.due, err)
		}
	}
}

// The object is there, and tells its age. Its records have no timestamps, and a late one follows.
func TestAnExtentThatCannotBeReadDoesNotPassForOneWithoutRecords(t *testing.T) {
	w, k := newWorld(t, 1), key(1, 0)
	w.create(k, Limits{Age: ms(day), Bytes: -1, Ahead: -1})
	w.write(k, 100, -1)
	w.seal()
	w.write(k, 100, w.unix()-ms(2*day))
	w.seal()

	v, _ := w.set.View(k)
	l := look{store: firstDamaged{w.reader}, limits: w.limits[k.Topic], now: w.unix(), view: &v}
	if err := l.run(t.Context()); err != nil || l.start != 0 {
		t.Errorf("expected the log to begin at 0, found %d, %v", l.start, err)
	}
}

// firstDamaged has no batches in the first extent, as a reader that finds a wrong checksum.
type firstDamaged struct{ *index.Reader }

func (d firstDamaged) EachBatch(ctx context.Context, x *index.Extent, fn func(batch.Batch) bool) error {
	if x.FirstOffset == 0 {
		return nil
	}
	return d.Reader.EachBatch(ctx, x, fn)
}

func TestACompactedCopyExpiresOnlyOnceItIsUploaded(t *testing.T) {
	w, k := newWorld(t, 1), key(1, 0)
	w.create(k, Limits{Age: ms(day), Bytes: -1, Ahead: -1, MirrorEnded: w.unix()})
	w.write(k, 100, w.unix()-ms(2*day))

	for _, want := range []int64{0, 1} {
		v, _ := w.set.View(k)
		v.Config = map[string]string{"cleanup.policy": "compact,delete"}

		l := look{store: w.reader, limits: w.limits[k.Topic], now: w.unix(), view: &v}
		if err := l.run(t.Context()); err != nil || l.start != want {
			t.Errorf("expected the log to begin at %d, found %d, %v", want, l.start, err)
		}
		w.seal()
	}
}

// Offsets 0 to 3 are one batch, of which compaction leaves the first two or more. Offset 4 is removed, and 5 is younger.
func TestWhatAPurgeLeavesBeforeAHoleDoesNotKeepLaterRecords(t *testing.T) {
	for _, firstRemoved := range []int64{2, 3, 4} {
		w, k := newWorld(t, 1), key(1, 0)
		w.create(k, Limits{Age: ms(day), Bytes: -1, Ahead: -1})

		old := w.unix() - ms(2*day)
		w.write(k, 100, old, old, old, old)
		w.play(k, "|r|")
		w.write(k, 100, w.unix()-ms(day/2))
		w.seal()

		// As a purge does, this leaves the header of the first batch.
		keep := func(kept func(offset int64) bool) {
			filter := func(b batch.Batch) (batch.Batch, error) {
				if b.BaseOffset() == 4 {
					return nil, nil
				}
				return batch.Retain(b, batch.KeepHorizon, func(r batch.Record) bool { return kept(b.BaseOffset() + int64(r.OffsetDelta)) })
			}

			v, _ := w.set.View(k)
			if err := w.sealer.Clean(t.Context(), map[format.PartitionRef]*tiering.Cleaning{v.Ref: {UpTo: v.LogEnd, Filter: filter}}); err != nil {
				t.Fatal(err)
			}
		}
		keep(func(offset int64) bool { return offset < firstRemoved || offset == 5 })

		for _, want := range []int64{firstRemoved, 6} {
			v, _ := w.set.View(k)
			v.CleanedTo = v.LogEnd
			l := look{store: w.reader, limits: w.limits[k.Topic], now: w.unix(), view: &v}
			if err := l.run(t.Context()); err != nil || l.start != want {
				t.Fatalf("expected the log to begin at %d, found %d, %v", want, l.start, err)
			}

			w.must(&partition.MoveLogStarts{Starts: []partition.LogStart{{Ref: v.Ref, Offset: l.start, Freed: l.freed}}})
			keep(func(offset int64) bool { return offset >= l.start })
			w.pass(day * 3 / 4)
		}
	}
}

func TestOnlyTheNextRecordTellsWhetherBatchesWithoutAnAgeStay(t *testing.T) {
	// u is a record without a timestamp, o an old one, and d deletes the first record. The rest is as in play.
	for history, want := range map[string]int64{
		"mu|":      0,
		"u|o|":     0,
		"m|r|o|":   0,
		"m|s|o|r|": skipped + 2,
		"rm|do|r|": 3,
	} {
		w, k := newWorld(t, 1), key(1, 0)
		w.create(k, Limits{Age: ms(day), Bytes: -1, Ahead: -1})

		for _, step := range history {
			switch step {
			case 'u':
				w.write(k, 100, -1)
			case 'o':
				w.write(k, 100, w.unix()-ms(2*day))
			case 'd':
				w.must(&partition.DeleteRecords{Key: k, Offset: 1})
			default:
				w.play(k, string(step))
			}
		}

		l := w.lookAfterALoss(k, w.reader)
		if err := l.run(t.Context()); err != nil || l.start != want {
			t.Errorf("%s: expected the log to begin at %d, found %d, %v", history, want, l.start, err)
		}
	}
}

// The record at 1 may come back, and a group may stand at the marker before it.
func TestAMarkerStaysBeforeWhatIsLost(t *testing.T) {
	w, k := newWorld(t, 1), key(1, 0)
	w.create(k, Limits{Age: ms(day), Bytes: -1, Ahead: -1})
	w.play(k, "m|r|")
	w.write(k, 100, w.unix()-ms(2*day))
	w.seal()

	l := w.lookAfterALoss(k, w.reader)
	l.store = secondLost{w.reader}
	if err := l.run(t.Context()); err != nil || l.start != 0 {
		t.Errorf("expected the log to begin at 0, found %d, %v", l.start, err)
	}
}

// secondLost cannot find the extent at offset 1.
type secondLost struct{ *index.Reader }

// EachExtent implements Store.
func (s secondLost) EachExtent(ctx context.Context, p index.Partition, from int64, fn func(*index.Extent) bool) error {
	return s.Reader.EachExtent(ctx, p, from, func(x *index.Extent) bool {
		if x.FirstOffset == 1 {
			return fn(&index.Extent{FirstOffset: 1, Lost: true})
		}
		return fn(x)
	})
}

// Offset 1 is a marker, and 2 is empty. A group has trimmed what it has read, and stands there.
func TestATrimmedMarkerDoesNotStandForAnEmptyOffset(t *testing.T) {
	w, k := newWorld(t, 1), key(1, 0)
	w.create(k, Limits{Age: ms(day), Bytes: -1, Ahead: -1})
	w.play(k, "rm")
	w.must(&partition.Produce{Key: k, Batch: batch.Gap(2, 3, 0)})
	w.play(k, "|+r|")
	w.must(&partition.DeleteRecords{Key: k, Offset: 2})

	v, _ := w.set.View(k)
	v.CleanedTo = v.LogEnd
	l := look{store: w.reader, limits: w.limits[k.Topic], now: w.unix(), view: &v}
	if err := l.run(t.Context()); err != nil || l.start != 2 {
		t.Errorf("expected the log to begin at 2, found %d, %v", l.start, err)
	}
}

// Otherwise expired records would stay until the next look is due.
func TestALookFailsIfTheExtentBeforeTheStartCannotBeRead(t *testing.T) {
	w, k := newWorld(t, 1), key(1, 0)
	w.create(k, Limits{Age: ms(day), Bytes: -1, Ahead: -1})
	w.play(k, "r|s|+")

	l := w.lookAfterALoss(k, w.reader)
	l.store = unread{w.reader}
	if err := l.run(t.Context()); err == nil {
		t.Errorf("expected a failure, found that the log begins at %d", l.start)
	}
}

// Two shards hold the log: the first lends only offsets that compaction has emptied, and the second has a young record at 2.
func TestALoanThatCompactionHasEmptiedStays(t *testing.T) {
	w, lent, own := newWorld(t, 1), key(1, 0), key(1, 1)
	limits := Limits{Age: ms(day), Bytes: -1, Ahead: -1}
	w.create(lent, limits)
	w.create(own, limits)
	w.play(lent, "r|r|+")
	w.play(own, "r|r|r|")

	for k, kept := range map[partition.Key]int64{lent: -1, own: 2} {
		filter := func(b batch.Batch) (batch.Batch, error) {
			if b.BaseOffset() != kept {
				return nil, nil
			}
			return b, nil
		}

		v, _ := w.set.View(k)
		if err := w.sealer.Clean(t.Context(), map[format.PartitionRef]*tiering.Cleaning{v.Ref: {UpTo: v.LogEnd, Filter: filter}}); err != nil {
			t.Fatal(err)
		}
	}

	reader := index.NewReader(w.store, index.Options{Cluster: "c", Lender: func(context.Context, uint32) (*format.Manifest, error) { return w.set.Manifest(), nil }})
	defer reader.Close()

	lender, _ := w.set.View(lent)
	v, _ := w.set.View(own)
	v.CleanedTo, v.Loans = v.LogEnd, []format.Loan{{Shard: 1, Ref: lender.Ref, End: 2}}

	l := look{store: reader, limits: limits, now: w.unix(), view: &v}
	if err := l.run(t.Context()); err != nil || l.start != 0 {
		t.Errorf("expected the log to begin at 0, found %d, %v", l.start, err)
	}
}
