package partition

import (
	"testing"

	"thermocline/tiering/format"
)

// The second segment does not continue the log, so the partition goes on under a new number.
func TestAPartitionThatIsRenumberedKeepsItsFirstAbortedOffset(t *testing.T) {
	d, k := newDriver(t, Options{}), key(1, 0)
	d.create(k)
	image := imageOf(t, d.s)

	var later []Uploaded
	for range 2 {
		d.must(&Produce{Key: k, Batch: plain(3, 9)})
		later = append(later, seal(d))
	}
	later[0].Partitions[0].Open = []format.OpenTransaction{{ProducerID: 7, FirstOffset: 1}}
	later[1].Partitions[0].FirstOffset++

	s := restored(t, Options{Shard: 7}, image)
	_, err := s.Revive(later, Beginning{Index: 1 << 32, Term: 1_000_005, Past: true})
	wantErr(t, err, nil)

	v, _ := s.View(k)
	want(t, "renumbered", v.Ref != later[0].Partitions[0].Ref, true)
	first, _ := StoredOf(s).FirstAborted(k)
	want(t, "first aborted offset", first, int64(1))
}
