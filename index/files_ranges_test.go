package index

import (
	"testing"

	"thermocline/index/internal/disk"
	"thermocline/wal/batch"
)

// With batches of one size, a partition's extent may well begin where that in the segment before has ended.
func TestBatchesOfTwoFilesAreNeverOneRange(t *testing.T) {
	files := []*disk.Sealed{{}, {}}
	data := &Data{files: &fileAnswer{}}
	for i, file := range files {
		b := batch.NewBuilder(batch.BuilderOptions{BaseOffset: int64(i)}).Add(1, nil, nil).Build()
		data.files.batches = append(data.files.batches, fileBatch{file: file, at: int64(i * len(b)), size: int64(len(b)), head: b})
	}

	ranges, _, _ := data.Files(1<<20, false)
	if len(ranges) != len(files) {
		t.Fatalf("expected a range of each file, found %d", len(ranges))
	}
	for i, r := range ranges {
		if file, _, _ := r.Outer(); file != files[i] {
			t.Errorf("range %d lies in another file", i)
		}
	}
}
