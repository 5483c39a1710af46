package partition

import "testing"

func TestAMovedPartitionLetsAProducersFirstBatchComeFirst(t *testing.T) {
	a, b, k := newDriver(t, Options{Shard: 7}), newDriver(t, Options{Shard: 8}), key(1, 0)
	a.create(k)
	a.must(&Freeze{To: 8, Keys: []Key{k}})
	parcel, err := MovesOf(a.s).Parcel(Transfer{8, 1})
	wantErr(t, err, nil)
	b.must(&Adopt{Transfer{7, 1}, parcel})
	b.must(&Conclude{Transfer{7, 1}, true})

	const fresh, forgotten, late = 5, 6, 7
	for _, step := range []struct {
		producer int64
		sequence int32
		expected error
	}{
		{fresh, 1, ErrOvertakes},
		{fresh, 0, nil},
		{fresh, 1, nil},
		{forgotten, 101, ErrOvertakes},
		{forgotten, 100, ErrOvertakes},
		{forgotten, 100, nil},
		{forgotten, 101, nil},
	} {
		_, err := b.produce(k, from(step.producer, 0, step.sequence, 1))
		wantErr(t, err, step.expected)
	}
	want(t, "sequences that are awaited", len(b.s.proposed.doubted), 0)

	b.time += arrivalMilli
	_, err = b.produce(k, from(late, 0, 100, 1))
	wantErr(t, err, nil)
}
