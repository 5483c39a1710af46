package partition

import "testing"

// The producer has had the sequences 2 to 9 acknowledged, and those are lost.
func TestAProducerGoesOnBehindLostRecords(t *testing.T) {
	d := newDriver(t, Options{})
	k := key(1, 0)
	d.create(k)
	d.must(&Produce{Key: k, Batch: from(9, 0, 0, 2)})
	seal(d)

	s := restored(t, Options{Shard: 7}, imageOf(t, d.s))
	_, err := s.Revive(nil, Beginning{Index: 1 << 32, Term: 1_000_005})
	wantErr(t, err, nil)
	StoredOf(s).AllowSequenceGaps()

	life := newDriver(t, Options{})
	life.s = restored(t, Options{Shard: 7}, imageOf(t, s))
	life.sm, life.index, life.term = life.s, 1<<32, 1_000_006
	life.sm.SetHW(life.index, true)

	again, err := life.produce(k, from(9, 0, 0, 2))
	wantErr(t, err, nil)
	want(t, "a batch that is sent again", again.BaseOffset, int64(0))

	_, err = life.produce(k, from(9, 0, 1, 1))
	wantErr(t, err, ErrOutOfOrderSequence)

	next, err := life.produce(k, from(9, 0, 10, 1))
	wantErr(t, err, nil)
	want(t, "the first batch after the loss", next.BaseOffset, int64(2))

	_, err = life.produce(k, from(9, 0, 20, 1))
	wantErr(t, err, ErrOutOfOrderSequence)
}
