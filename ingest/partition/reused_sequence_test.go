package partition

import (
	"fmt"
	"testing"
)

// The result must not depend on how much of the history is applied, and how much is in flight.
func TestABatchRepeatsOnlyItsOwnTransaction(t *testing.T) {
	k := key(1, 0)
	write := func(sequence int32, records int) any {
		return &Produce{Key: k, Batch: within(9, 0, sequence, records)}
	}
	history := []any{begin(k, 9, 0, 1), write(0, 1), write(1, 1), end(k, 9, 0, 1, false), begin(k, 9, 0, 2), write(2, 1), write(3, 1)}

	for _, c := range []struct {
		name  string
		steps int
		next  any
		err   error
	}{
		{"before the abort", 3, write(1, 1), nil},
		{"after the abort", 4, write(1, 1), ErrNoTransaction},
		{"in the next transaction", 5, write(1, 1), ErrUnknownProducer},
		{"with more records", 5, write(1, 3), ErrUnknownProducer},
		{"overtaken by its marker", 5, &Produce{Key: k, Batch: within(9, 0, 2, 1), Transaction: 1}, ErrNoTransaction},
		{"a gap", 5, write(3, 1), ErrOutOfOrderSequence},
		{"behind a later batch", 7, write(1, 1), ErrOutOfOrderSequence},
		{"the first of the next transaction", 7, write(2, 1), nil},
	} {
		for applied := range c.steps + 1 {
			t.Run(fmt.Sprintf("%s, %d applied", c.name, applied), func(t *testing.T) {
				d := newDriver(t, Options{})
				d.create(k)
				for _, command := range history[:applied] {
					d.must(command)
				}

				_, prepared := d.prepare(append(history[applied:c.steps:c.steps], c.next)...)
				last := prepared[len(prepared)-1]
				wantErr(t, last.Err, c.err)
				want(t, "a duplicate", last.Final || last.SameAs != 0, c.err == nil)
			})
		}
	}
}

func TestOnlyATransactionsDuplicateNeedsAConfirmedLeader(t *testing.T) {
	d := newDriver(t, Options{})
	k := key(1, 0)
	d.create(k)
	d.must(begin(k, 9, 0, 1))

	for _, repeated := range []bool{false, true} {
		idempotent := &Produce{Key: k, Batch: from(8, 0, 0, 1)}
		transactional := &Produce{Key: k, Batch: within(9, 0, 0, 1)}
		d.must(idempotent)
		d.must(transactional)

		want(t, "the idempotent batch is unconfirmed", idempotent.Unconfirmed, false)
		want(t, "the transactional batch is unconfirmed", transactional.Unconfirmed, repeated)
	}
}

func TestABatchThatANewEpochHasOvertakenIsFenced(t *testing.T) {
	d := newDriver(t, Options{})
	k := key(1, 0)
	d.create(k)
	d.must(begin(k, 9, 0, 1))

	for _, command := range []any{
		end(k, 9, 1, 1, false),
		begin(k, 9, 1, 2),
		&Produce{Key: k, Batch: within(9, 1, 0, 2)},
		end(k, 9, 1, 2, true),
	} {
		d.must(command)
		_, err := d.do(&Produce{Key: k, Batch: within(9, 0, 0, 1), Transaction: 1})
		wantErr(t, err, ErrFencedProducer)
	}
}

func TestReusedSequencesOfSeveralProducersAreRemembered(t *testing.T) {
	d := newDriver(t, Options{})
	k := key(1, 0)
	d.create(k)

	producers := []int64{8, 9}
	for _, id := range producers {
		d.must(begin(k, id, 0, 1))
		d.must(&Produce{Key: k, Batch: within(id, 0, 0, 1)})
		d.must(end(k, id, 0, 1, false))
		d.must(begin(k, id, 0, 2))
	}

	// Sequence 1 is in order, and fails only for following the reused one.
	for sequence := range int32(2) {
		for _, id := range producers {
			_, err := d.do(&Produce{Key: k, Batch: within(id, 0, sequence, 1), Transaction: 2, Source: uint64(id)})
			wantErr(t, err, errSequenceReused)
		}
	}
}

func TestOnlyTheOldestReusedSequenceIsForgotten(t *testing.T) {
	d := newDriver(t, Options{})
	k := key(1, 0)
	d.create(k)
	d.must(begin(k, 9, 0, 1))
	d.must(&Produce{Key: k, Batch: within(9, 0, 0, 1)})
	d.must(end(k, 9, 0, 1, false))
	d.must(begin(k, 9, 0, 2))

	refuse := func(sequence int32, source uint64) {
		_, err := d.do(&Produce{Key: k, Batch: within(9, 0, sequence, 1), Transaction: 2, Source: source})
		wantErr(t, err, errSequenceReused)
	}
	for source := range uint64(maxDropped + 1) {
		refuse(0, source+1)
	}

	refuse(1, 2)
	refuse(1, maxDropped+1)
	want(t, "entries", len(d.s.proposed.reused.has), maxDropped)
}
