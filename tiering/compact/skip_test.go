package compact

import (
	"testing"

	"thermocline/wal/batch"
)

// Without it, "the last 50 records" would count the skipped offsets, and a trim would delete nearly all.
func TestTheMarkerOfASkipOutlastsCompaction(t *testing.T) {
	newest := NewMap(0, 1<<20, nil)
	if _, err := newest.Add(batch.NewBuilder(batch.BuilderOptions{BaseOffset: 100}).Add(1, []byte("k"), []byte("v")).Build()); err != nil {
		t.Fatal(err)
	}

	for producer, stays := range map[int64]bool{batch.SkipProducer: true, 7: false} {
		o := batch.BuilderOptions{BaseOffset: 50, Transactional: true, Control: true, Producer: &batch.Producer{ID: producer}}
		marker := batch.NewBuilder(o).Add(1, make([]byte, 4), make([]byte, 6)).Build()

		for now := int64(1000); now <= 3000 && marker != nil; now += 1000 {
			var err error
			if marker, err = NewFilter(Round{Newest: newest, DeleteRetention: 1, Now: func() int64 { return now }}).Batch(marker); err != nil {
				t.Fatal(err)
			}
		}
		if found := marker != nil; found != stays {
			t.Errorf("the marker of producer %d after three rounds: expected it to stay: %v, found %v", producer, stays, found)
		}
	}
}
