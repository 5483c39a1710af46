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
