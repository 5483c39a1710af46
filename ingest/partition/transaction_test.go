package partition

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"thermocline/tiering/format"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// within makes a batch of a producer's transaction.
func within(id int64, epoch int16, sequence int32, n int) batch.Batch {
	b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: id, Epoch: epoch, Sequence: sequence}})
	for range n {
		b.Add(1000, nil, []byte("v"))
	}
	return b.Build()
}

func begin(k Key, id int64, epoch int16, number uint64) *BeginTransaction {
	return &BeginTransaction{Key: k, ProducerID: id, Epoch: epoch, Number: number}
}

func end(k Key, id int64, epoch int16, number uint64, commit bool) *EndTransaction {
	return &EndTransaction{Key: k, ProducerID: id, Epoch: epoch, Number: number, Commit: commit, CoordinatorEpoch: 3, Partitions: 2, Groups: 1}
}

// TestTransactions: one producer's, from begin to end, step by step.
func TestTransactions(t *testing.T) {
	k := key(1, 0)
	wrote := func(id int64, epoch int16, sequence int32, n int) any {
		return &Produce{Key: k, Batch: within(id, epoch, sequence, n)}
	}
	at := func(offset int64) any { return EndResult{Offset: offset} }
	for name, steps := range map[string][]struct {
		cmd    any
		result any // if not nil
		err    error
	}{
		"commit, in the same epoch": {
			{wrote(9, 0, 0, 1), nil, ErrNoTransaction}, {begin(k, 9, 0, 1), nil, nil}, {begin(k, 9, 0, 1), nil, nil}, {wrote(9, 0, 0, 2), nil, nil},
			{&Produce{Key: k, Batch: from(9, 0, 2, 1)}, nil, ErrTransactionOpen}, {end(k, 9, 0, 1, true), at(2), nil}, {end(k, 9, 0, 1, true), at(-1), nil},
			{wrote(9, 0, 2, 1), nil, ErrNoTransaction}, {begin(k, 9, 0, 1), nil, ErrTransactionOver}, {begin(k, 9, 0, 2), nil, nil}, {end(k, 9, 0, 1, true), at(-1), nil},
			{wrote(9, 0, 2, 1), nil, nil}, {end(k, 9, 0, 2, false), at(4), nil}, {wrote(9, 0, 0, 2), nil, ErrNoTransaction}, // repeated too late
		},
		"each has an epoch of its own": {
			{begin(k, 9, 5, 1), nil, nil}, {wrote(9, 5, 0, 1), nil, nil}, {end(k, 9, 6, 1, true), at(1), nil}, {wrote(9, 5, 1, 1), nil, ErrFencedProducer},
			{begin(k, 9, 5, 2), nil, ErrFencedProducer}, {begin(k, 9, 6, 2), nil, nil}, {wrote(9, 6, 1, 1), nil, ErrOutOfOrderSequence}, {wrote(9, 6, 0, 1), nil, nil},
		},
		"the second batch of an epoch of its own comes first": {
			{begin(k, 9, 5, 1), nil, nil}, {&Produce{Key: k, Batch: within(9, 5, 1, 1), NewEpoch: true}, nil, ErrOutOfOrderSequence},
			{&Produce{Key: k, Batch: within(9, 5, 0, 1), NewEpoch: true}, nil, nil}, {&Produce{Key: k, Batch: within(9, 5, 1, 1), NewEpoch: true}, nil, nil},
		},
		"ended before it began": {
			{end(k, 9, 1, 4, true), at(0), nil}, {begin(k, 9, 1, 4), nil, ErrTransactionOver}, {begin(k, 9, 1, 3), nil, ErrTransactionOver}, {end(k, 9, 1, 4, true), at(-1), nil},
			{begin(k, 9, 1, 5), nil, nil}, {wrote(9, 1, 17, 1), nil, nil}, // who knows what it wrote before
		},
		"whichever is open": {
			{end(k, 9, 0, 0, false), at(-1), nil}, {begin(k, 9, 2, 7), nil, nil}, {end(k, 9, 1, 0, false), nil, ErrFencedProducer}, {end(k, 9, 2, 0, false), at(0), nil},
			{begin(k, 9, 2, 7), nil, ErrTransactionOver},
		},
		"an older one is open": {
			{begin(k, 9, 0, 1), nil, nil}, {wrote(9, 0, 0, 1), nil, nil}, {begin(k, 9, 0, 2), nil, ErrTransactionOpen}, {begin(k, 9, 1, 2), nil, ErrTransactionOpen},
			{wrote(9, 1, 0, 1), nil, ErrNoTransaction}, {end(k, 9, 0, 2, true), at(1), nil}, {begin(k, 9, 0, 3), nil, nil},
		},
		"nonsense": {
			{begin(k, -1, 0, 1), nil, ErrInvalidCommand}, {begin(k, 1, -1, 1), nil, ErrInvalidCommand}, {begin(k, 1, 0, 0), nil, ErrInvalidCommand}, {end(k, -1, 0, 1, true), nil, ErrInvalidCommand},
			{begin(key(2, 0), 1, 0, 1), nil, ErrUnknownPartition}, {end(key(2, 0), 1, 0, 1, true), nil, ErrUnknownPartition},
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDriver(t, Options{})
			d.create(k)
			for i, st := range steps {
				r, err := d.do(st.cmd)
				if wantErr(t, err, st.err); st.result != nil && r != st.result {
					t.Fatalf("step %d: expected %v, found %v", i, st.result, r)
				}
			}
			again := restored(t, d.s.opt, imageOf(t, d.s))
			want(t, "restored", string(imageOf(t, again)), string(imageOf(t, d.s)))
		})
	}
}

// TestAbortedByALaterEnd: what was begun under a number that the coordinator has long
// forgotten was never decided: it does not take part in a later commit.
func TestAbortedByALaterEnd(t *testing.T) {
	d := newDriver(t, Options{})
	k := key(1, 0)
	d.create(k)
	d.must(begin(k, 9, 0, 1))
	d.must(&Produce{Key: k, Batch: within(9, 0, 0, 1)})
	d.must(end(k, 9, 0, 2, true))
	v := d.view(k)
	want(t, "aborted", len(v.Aborted(0, 9)), 1)
}

// TestTransactionsInFlight: what waits for its fate lets pass what is built upon it, and
// what is refused disturbs nobody else.
func TestTransactionsInFlight(t *testing.T) {
	d := newDriver(t, Options{})
	k := key(1, 0)
	d.create(k)
	first := d.ticket + 1
	e, got := d.prepare(
		begin(k, 9, 0, 1), &Produce{Key: k, Batch: within(9, 0, 0, 2)},
		begin(k, 9, 0, 1), // shares the fate of the first
		&Produce{Key: k, Batch: within(9, 0, 0, 2)},
		begin(k, 8, 0, 0), &Produce{Key: k, Batch: within(8, 0, 0, 1)}, // refused, both
		&Produce{Key: k, Batch: plain(1, 5)},
		end(k, 9, 1, 1, true), end(k, 9, 1, 1, true),
		begin(k, 9, 1, 1), begin(k, 9, 1, 2), &Produce{Key: k, Batch: within(9, 1, 0, 1)},
	)
	for i, x := range []shard.Prepared{
		{}, {}, {SameAs: first}, {SameAs: first + 1}, {Err: ErrInvalidCommand}, {Err: ErrNoTransaction}, {}, {}, {SameAs: first + 7}, {Err: ErrTransactionOver}, {}, {},
	} {
		wantErr(t, got[i].Err, x.Err)
		want(t, "same as", got[i].SameAs, x.SameAs)
	}
	want[any](t, "marker", got[8].Result, EndResult{Offset: 3})
	for _, o := range d.apply(e) {
		wantErr(t, o.err, nil)
	}
	want(t, "log end", d.view(k).LogEnd, int64(5))
	epoch, number, open := d.s.OpenTransaction(k, 9)
	want(t, "epoch", epoch, int16(1))
	want(t, "number", number, uint64(2))
	want(t, "open", open, true)
	_, _, open = d.s.OpenTransaction(k, 8)
	want(t, "open", open, false)
	_, _, open = d.s.OpenTransaction(key(7, 7), 9)
	want(t, "open", open, false)
}

// TestDecidedEnd: it waits for the markers to be in the store, in whichever order they come.
func TestDecidedEnd(t *testing.T) {
	for _, order := range [][]int64{{8, 9}, {9, 8}} {
		d := newDriver(t, Options{})
		k := key(1, 0)
		d.create(k)
		decided := func(expected int64) {
			t.Helper()
			want(t, "decided", d.s.Bounds([]format.PartitionRef{1}, nil)[0].Decided, expected)
		}
		d.must(&Produce{Key: k, Batch: plain(2, 5)})
		decided(0)
		for _, id := range []int64{8, 9} {
			d.must(begin(k, id, 0, 1))
			d.must(&Produce{Key: k, Batch: within(id, 0, 0, 1)})
		}
		d.tier()
		for _, id := range order {
			decided(2)
			d.must(end(k, id, 0, 1, true))
		}
		decided(2)
		d.tier()
		decided(6)
	}
}

// TestStableOffset: it waits for the first open transaction, and for its marker to be
// acknowledged; whoever waits for it is woken.
func TestStableOffset(t *testing.T) {
	d := newDriver(t, Options{})
	k := key(1, 0)
	d.create(k)
	stable := func(expected int64) {
		t.Helper()
		want(t, "last stable offset", d.view(k).LSO, expected)
	}
	d.must(&Produce{Key: k, Batch: plain(2, 5)})
	d.must(begin(k, 9, 0, 1))
	stable(2)
	d.must(&Produce{Key: k, Batch: within(9, 0, 0, 1)})
	d.must(begin(k, 8, 0, 1))
	d.must(&Produce{Key: k, Batch: within(8, 0, 0, 1)})
	d.must(&Produce{Key: k, Batch: plain(1, 5)})
	stable(2)
	st, _ := d.s.Producer(k, 8)
	want(t, "first offset", st.TxnStart, int64(3))
	want(t, "coordinator epoch", st.CoordinatorEpoch, int32(-1))
	d.must(end(k, 8, 0, 1, false))
	stable(2)
	st, _ = d.s.Producer(k, 8)
	want(t, "first offset", st.TxnStart, int64(-1))
	want(t, "coordinator epoch", st.CoordinatorEpoch, int32(3))
	w := NewWaiter()
	defer w.Close()
	d.s.Subscribe(w, k)
	d.lagHW = true
	d.must(end(k, 9, 0, 1, true))
	stable(2)
	want(t, "woken", len(w.C()), 0)
	d.sm.SetHW(d.index, true)
	stable(7)
	want(t, "woken", len(w.C()), 1)
	want(t, "aborted", slices.Equal(abortedOf(d, k, 0, 7), []format.AbortedTransaction{{ProducerID: 8, FirstOffset: 3, LastOffset: 5, LastStableOffset: 2}}), true)
	want(t, "aborted below", len(abortedOf(d, k, 0, 3)), 0)
	want(t, "aborted above", len(abortedOf(d, k, 6, 9)), 0)

	// Nothing is left of them once their markers are in the store.
	d.tier()
	want(t, "aborted", len(abortedOf(d, k, 0, 7)), 0)
	want(t, "state", d.s.applied.parts.byKey[k].state.transactions, nil)
	stable(7)
}

func abortedOf(d *driver, k Key, from, to int64) []format.AbortedTransaction {
	v := d.view(k)
	return v.Aborted(from, to)
}

// TestSealedTransactions: a range tells how the transactions stand at its end, whatever
// has come since.
func TestSealedTransactions(t *testing.T) {
	d := newDriver(t, Options{})
	k := key(1, 0)
	d.create(k)
	for id := int64(1); id <= 4; id++ {
		d.must(begin(k, id, 0, 1))
		d.must(&Produce{Key: k, Batch: within(id, 0, 0, 1)})
	}
	d.must(end(k, 2, 0, 1, false))
	d.must(end(k, 3, 0, 1, true))
	r, _ := d.s.Seal(1 << 30)
	d.must(end(k, 4, 0, 1, false))
	d.must(end(k, 1, 0, 1, true))
	check := func(p *SealedPartition, aborted []format.AbortedTransaction, open []format.OpenTransaction) {
		t.Helper()
		if !slices.Equal(p.Aborted, aborted) || !slices.Equal(p.Open, open) {
			t.Fatalf("expected %v, %v, found %v, %v", aborted, open, p.Aborted, p.Open)
		}
	}
	two := []format.AbortedTransaction{{ProducerID: 2, FirstOffset: 1, LastOffset: 4, LastStableOffset: 0}}
	open := []format.OpenTransaction{{ProducerID: 1, FirstOffset: 0}, {ProducerID: 4, FirstOffset: 3}}
	check(&r.Partitions[0], two, open)
	again, _ := d.s.Seal(r.Bytes) // the same range, later
	want(t, "last", again.Last, r.Last)
	check(&again.Partitions[0], two, open)
	d.must(&TierSegment{Row: rowOf(r)})
	_, r = d.tier()
	check(&r.Partitions[0], []format.AbortedTransaction{{ProducerID: 4, FirstOffset: 3, LastOffset: 6, LastStableOffset: 0}}, nil)
}

// TestDeleteRecordsInTransaction: the log start may pass an open transaction.
func TestDeleteRecordsInTransaction(t *testing.T) {
	d := newDriver(t, Options{})
	k := key(1, 0)
	d.create(k)
	d.must(begin(k, 9, 0, 1))
	d.must(&Produce{Key: k, Batch: within(9, 0, 0, 2)})
	d.must(&Produce{Key: k, Batch: plain(1, 5)})
	d.must(&DeleteRecords{Key: k, Offset: 3})
	want(t, "last stable offset", d.view(k).LSO, int64(3))
	d.must(&Produce{Key: k, Batch: within(9, 0, 2, 1)})
	want(t, "last stable offset", d.view(k).LSO, int64(3))
	d.must(end(k, 9, 0, 1, false))
	want(t, "last stable offset", d.view(k).LSO, int64(5))
	want(t, "aborted", len(abortedOf(d, k, 3, 4)), 1)
	d.must(&DeleteRecords{Key: k, Offset: -1})
	want(t, "state", d.s.applied.parts.byKey[k].state.transactions, nil)
	d.must(begin(k, 9, 0, 2))
	want(t, "open in the shard", d.s.Stats().OpenTransactions, 1)
	d.must(&DeletePartition{Key: k})
	want(t, "open in the shard", d.s.Stats().OpenTransactions, 0)
}

// TestOpenProducersStay: a producer in the middle of a transaction is not forgotten,
// however long it is silent and however many others come; afterwards it is.
func TestOpenProducersStay(t *testing.T) {
	const most = 20
	for _, deleted := range []bool{false, true} {
		d := newDriver(t, Options{})
		d.s.applied.expiry.most = most
		a, b := key(1, 0), key(1, 1)
		d.create(a, b)
		d.must(begin(a, 9, 3, 1))
		d.must(&Produce{Key: a, Batch: within(9, 3, 0, 1)})
		for i := range int64(3 * most) {
			d.time++
			d.must(&Produce{Key: b, Batch: from(100+i, 0, 0, 1)})
		}
		d.pass(2 * ProducerExpiryMilli)
		d.must(&Produce{Key: b, Batch: plain(1, 1)})
		want(t, "producers", d.s.Stats().Producers, 1)
		copied := restored(t, d.s.opt, imageOf(t, d.s))
		_, err := d.produce(a, within(9, 3, 2, 1))
		wantErr(t, err, ErrOutOfOrderSequence)
		if deleted {
			d.must(&DeletePartition{Key: a})
		} else {
			d.must(end(a, 9, 3, 1, true))
		}
		d.pass(ProducerExpiryMilli + 1)
		d.must(&AllocateProducerIDs{Count: 1})
		want(t, "producers", d.s.Stats().Producers, 0)
		want(t, "marks", len(d.s.applied.expiry.marks), 0)
		want(t, "held", len(d.s.applied.expiry.held), 0)
		for _, e := range d.log[len(d.log)-int(d.index-copied.applied.index):] {
			if _, err := applyTo(copied, e); err != nil {
				t.Fatal(err)
			}
		}
		want(t, "the restored replica's image is the same", bytes.Equal(imageOf(t, copied), imageOf(t, d.s)), true)
	}
}

func TestTooManyTransactions(t *testing.T) {
	d := newDriver(t, Options{})
	k := key(1, 0)
	d.create(k, key(1, 1))
	for id := int64(0); id < MaxOpenTransactions; id += 1000 {
		var cmds []any
		for i := range int64(1000) {
			cmds = append(cmds, begin(k, id+i, 0, 1))
		}
		e, _ := d.prepare(cmds...)
		d.apply(e)
	}
	_, err := d.do(begin(k, 1<<40, 0, 1))
	wantErr(t, err, ErrTooManyTransactions)
	d.must(begin(key(1, 1), 1<<40, 0, 1))
	d.must(end(k, 7, 0, 1, true))
	d.must(begin(k, 1<<40, 0, 1))
	d.s.applied.expiry.open = MaxOpenInShard
	_, err = d.do(begin(key(1, 1), 1, 0, 1))
	wantErr(t, err, ErrTooManyTransactions)
}

// TestBusyShardBeginsTransactions: other items in flight are no transactions.
func TestBusyShardBeginsTransactions(t *testing.T) {
	d := newDriver(t, Options{})
	k := key(1, 0)
	d.create(k)
	cmds := make([]any, MaxOpenTransactions)
	for i := range cmds {
		cmds[i] = &Produce{Key: k, Batch: plain(1, 0)}
	}
	busy, _ := d.prepare(cmds...)
	one, prep := d.prepare(begin(k, 9, 0, 1))
	wantErr(t, prep[0].Err, nil)
	d.apply(busy)
	d.apply(one)
	want(t, "transactions on their way", d.s.proposed.opening, 0)
}

// TestMarker: what a marker says is read back; it has no time, so that nobody finds it
// who looks for records.
func TestMarker(t *testing.T) {
	d := newDriver(t, Options{})
	k := key(1, 0)
	d.create(k)
	d.must(end(k, 9, 4, 1<<63, true))
	body := d.log[len(d.log)-1].payload[itemHeaderLen:]
	m, err := ReadMarker(body)
	wantErr(t, err, nil)
	want(t, "marker", m, Marker{ProducerID: 9, Epoch: 4, Commit: true, CoordinatorEpoch: 3, Number: 1 << 63, Partitions: 2, Groups: 1})
	v := d.view(k)
	want(t, "largest timestamp", v.MaxTimestampTail, int64(-1))
	_, err = ReadMarker(plain(1, 1))
	wantErr(t, err, ErrCorrupt)
	largest := Marker{ProducerID: 1<<63 - 1, Epoch: 1<<15 - 1, CoordinatorEpoch: 1<<31 - 1, Number: 1<<64 - 1, Partitions: 1<<32 - 1, Groups: 1<<32 - 1}
	if n := len(largest.build(1 << 62)); n > markerSize {
		t.Errorf("a marker of %d bytes", n)
	}
}

// TestSharedTransactionsAreTold: a segment names those in which others take part, also where nothing was written in them.
func TestSharedTransactionsAreTold(t *testing.T) {
	d := newDriver(t, Options{})
	k := key(1, 0)
	d.create(k)
	for id := int64(1); id <= 2; id++ {
		d.must(begin(k, id, 0, 7))
		d.must(&Produce{Key: k, Batch: within(id, 0, 0, 1)})
	}
	alone := end(k, 1, 0, 7, true)
	alone.Partitions, alone.Groups = 1, 0
	d.must(alone)
	d.must(end(k, 2, 0, 7, true))
	d.must(end(k, 3, 0, 7, true))  // nothing was begun
	d.must(end(k, 4, 0, 7, false)) // nor here
	r, ok := d.s.Seal(1 << 20)
	if !ok {
		t.Fatal("nothing is sealed")
	}
	want(t, "transactions", fmt.Sprint(r.Partitions[0].Shared), fmt.Sprint([]format.SharedTransaction{
		{ProducerID: 2, Number: 7, FirstOffset: 1, LastOffset: 3, Partitions: 2, Groups: 1},
		{ProducerID: 3, Number: 7, FirstOffset: 4, LastOffset: 4, Partitions: 2, Groups: 1},
		{ProducerID: 4, Number: 7, FirstOffset: 5, LastOffset: 5},
	}))
}

// sampleTransactions is a Set with transactions in every state.
func sampleTransactions(t testing.TB) *driver {
	d := newDriver(t, Options{})
	a, b := key(1, 0), key(1, 1)
	d.create(a, b)
	d.must(&Produce{Key: a, Batch: from(5, 0, 0, 1)})
	for id := int64(1); id <= 4; id++ {
		d.must(begin(a, id, 2, uint64(id)))
		d.must(&Produce{Key: a, Batch: within(id, 2, 0, 3)})
	}
	d.must(end(a, 1, 2, 1, true))
	d.must(end(a, 2, 3, 2, false))
	d.must(end(b, 2, 3, 2, false))
	d.must(begin(b, 4, 2, 4))
	return d
}

func TestImageWithTransactions(t *testing.T) {
	path := filepath.Join("testdata", "image-v5.bin")
	d := sampleTransactions(t)
	image := imageOf(t, d.s)
	if *update {
		if err := os.WriteFile(path, image, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(path)
	wantErr(t, err, nil)
	if !bytes.Equal(golden, image) {
		t.Fatalf("the image of version 5 has changed: expected %d bytes, found %d", len(golden), len(image))
	}
	s := restored(t, d.s.opt, golden)
	s.SetHW(d.index, true)
	want(t, "restored", string(imageOf(t, s)), string(golden))
	v, _ := s.View(key(1, 0))
	want(t, "last stable offset", v.LSO, d.view(key(1, 0)).LSO)
	want(t, "aborted", len(v.Aborted(0, 100)), 1)
	for n := range image {
		b := bytes.Clone(image)
		b[n] ^= 1 << (n % 8)
		if err := s.Restore(bytes.NewReader(b)); err == nil {
			t.Fatalf("bit flipped in byte %d: restored", n)
		}
	}
	// What is frozen stays as it is.
	im := d.s.Image()
	d.must(end(key(1, 0), 3, 2, 3, false))
	d.must(begin(key(1, 0), 1, 2, 7))
	d.must(&Produce{Key: key(1, 1), Batch: within(4, 2, 0, 1)})
	d.tier()
	var after bytes.Buffer
	wantErr(t, im.Encode(&after), nil)
	want(t, "the image", after.String(), string(golden))
}
