package partition

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// TestMarksOfDeletedPartitions go soon, not all at once a day later.
func TestMarksOfDeletedPartitions(t *testing.T) {
	d := newDriver(t, Options{})
	a, b := key(1, 0), key(1, 1)
	d.create(a, b)
	const producers = 5 * sweepStep
	for id := range int64(producers) {
		k := a
		if id%5 == 0 {
			k = b
		}
		d.must(&Produce{Key: k, Batch: from(id, 0, 0, 1)})
	}
	x := &d.s.applied.expiry
	d.must(&DeletePartition{Key: a})
	want(t, "producers", x.count, producers/5)
	want(t, "marks", len(x.marks), producers)
	for range 12 { // at most twice through all
		d.must(&AllocateProducerIDs{Count: 1})
	}
	want(t, "marks", len(x.marks), producers/5)
	want(t, "gone", x.gone, 0)
	for i := range x.marks {
		if up := (i - 1) / 2; i > 0 && x.marks[i].less(x.marks[up]) {
			t.Fatalf("mark %d comes before the one above it", i)
		}
	}
	d.pass(ProducerExpiryMilli + 2*clockStep)
	want(t, "producers", len(d.s.Producers(b)), 0)
}

// The expiry holds on a replica that was restored at any time, too.
func TestProducerExpiryIsSet(t *testing.T) {
	d, k := newDriver(t, Options{}), key(1, 0)
	d.create(k)
	after := func(expiry int32, milli int64, producers int) {
		t.Helper()
		d.must(&SetProducerExpiry{expiry})
		copied, from := restored(t, d.s.opt, imageOf(t, d.s)), len(d.log)
		d.pass(milli)
		want(t, "producers", len(d.s.Producers(k)), producers)
		for _, e := range d.log[from:] {
			_, err := applyTo(copied, e)
			wantErr(t, err, nil)
		}
		want(t, "the restored replica's image is the same", bytes.Equal(imageOf(t, copied), imageOf(t, d.s)), true)
	}
	d.must(&Produce{Key: k, Batch: from(1, 0, 0, 1)})
	after(3*ProducerExpiryMilli, 3*ProducerExpiryMilli, 1)
	after(3*ProducerExpiryMilli, 1, 0)

	d.must(&Produce{Key: k, Batch: from(2, 0, 0, 1)})
	d.must(end(k, 3, 0, 1, false))
	after(1000, 1000, 2)
	after(1000, 1, 1)
	_, err := d.do(begin(k, 3, 0, 1))
	wantErr(t, err, ErrTransactionOver)
	after(transactionalMilli, transactionalMilli-1001, 1)
	after(transactionalMilli, 1, 0)

	_, err = d.do(&SetProducerExpiry{0})
	wantErr(t, err, ErrInvalidCommand)
	_, err = newDriver(t, Options{Known: func() int { return 4 }}).do(&SetProducerExpiry{1})
	wantErr(t, err, ErrNotYetKnown)
}

func TestImageWithAnExpiry(t *testing.T) {
	d := sample(t)
	d.must(&SetProducerExpiry{60_000})
	path, image := filepath.Join("testdata", "image-v7.bin"), imageOf(t, d.s)
	if *update {
		wantErr(t, os.WriteFile(path, image, 0o644), nil)
	}
	golden, err := os.ReadFile(path)
	wantErr(t, err, nil)
	want(t, "the image is the golden one", bytes.Equal(image, golden), true)
	want(t, "expiry", restored(t, d.s.opt, golden).ProducerExpiry(), 60_000)
	d.must(&SetProducerExpiry{ProducerExpiryMilli})
	want(t, "version with the default", imageOf(t, d.s)[4], 3)
}

// A flood of producers in one partition does not have a neighbour's batch written twice.
func TestFloodOfProducers(t *testing.T) {
	d, flooded, calm := newDriver(t, Options{}), key(1, 0), key(2, 0)
	d.s.applied.expiry.most = producersCrowd + 1
	d.create(flooded, calm)
	unanswered := &Produce{Key: calm, Batch: from(1<<40, 0, 0, 1)}
	first := d.must(unanswered)
	d.time++
	var err error
	for id := range int64(producersCrowd + 3) {
		_, err = d.produce(flooded, from(id, 0, 0, 1))
	}
	want(t, "the batch that comes again", d.must(unanswered), first)
	wantErr(t, err, ErrTooManyProducers)
	d.must(&Produce{Key: flooded, Batch: from(0, 0, 1, 1)})
	d.must(&Produce{Key: calm, Batch: from(1<<41, 0, 0, 1)})

	d.time += resendMilli - 1
	_, err = d.produce(flooded, from(1<<42, 0, 0, 1))
	wantErr(t, err, ErrTooManyProducers)
	d.time += 2 // there is room, though no entry has moved the shard's clock
	_, err = d.produce(flooded, from(1<<42, 0, 1, 1))
	wantErr(t, err, ErrOutOfOrderSequence)
	d.must(&Produce{Key: flooded, Batch: from(1<<42, 0, 0, 1)})
}

// Producers that lost a batch and never came back do not use up the place for the next.
func TestDroppedBatchesOfProducersThatHaveGone(t *testing.T) {
	d, k := newDriver(t, Options{}), key(1, 0)
	d.create(k)
	for id := range int64(maxDropped + 1) {
		d.prepare(&Produce{Key: k, Batch: from(id, 0, 0, 1)})
		d.s.ResetProposed()
	}
	_, err := d.produce(k, from(maxDropped, 0, 1, 1))
	wantErr(t, err, ErrOutOfOrderSequence)
	want(t, "within the bound", len(d.s.proposed.dropped) <= maxDropped, true)
}

// Producers that came long ago, and are still at work, are no room for new ones.
func TestShardFullOfBusyProducers(t *testing.T) {
	d, k := newDriver(t, Options{}), key(1, 0)
	d.s.applied.expiry.most = producersCrowd
	d.create(k)
	for sequence := range int32(2) {
		d.time += resendMilli + 1
		for id := range int64(producersCrowd) {
			d.must(&Produce{Key: k, Batch: from(id, 0, sequence, 1)})
		}
	}
	d.time++
	follower, since := restored(t, d.s.opt, imageOf(t, d.s)), len(d.log)
	follower.applied.expiry.most = producersCrowd
	_, err := d.produce(k, from(1<<40, 0, 0, 1))
	d.pass(1)
	again := d.must(&Produce{Key: k, Batch: from(0, 0, 1, 1)})
	want(t, "offset of a batch that comes again", again.(ProduceResult).BaseOffset, producersCrowd)
	wantErr(t, err, ErrTooManyProducers)

	d.time += resendMilli
	d.must(&Produce{Key: k, Batch: from(1<<40, 0, 0, 1)})
	d.pass(1)
	for _, e := range d.log[since:] {
		_, err := applyTo(follower, e)
		wantErr(t, err, nil)
	}
	want(t, "a replica that was not asked has the same image", bytes.Equal(imageOf(t, follower), imageOf(t, d.s)), true)
}
