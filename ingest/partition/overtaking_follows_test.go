package partition

import "testing"

// The earlier batch has been refused on its way, and could never be written behind this one.
func TestABatchThatFollowsAnotherDoesNotPassForTheFirst(t *testing.T) {
	d, k := newDriver(t, Options{}), key(1, 0)
	d.create(k)
	follow := func(sequence int32) error {
		_, err := d.do(&Produce{Key: k, Batch: from(5, 0, sequence, 1), Follows: true})
		return err
	}

	for range 2 {
		wantErr(t, follow(1), ErrOvertakes)
	}

	d.sendAll(k, sent{5, 0, 0, nil})
	wantErr(t, follow(1), nil)
	wantErr(t, follow(3), ErrOutOfOrderSequence)
}
