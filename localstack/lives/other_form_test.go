package lives

import (
	"testing"

	"thermocline/ingest/restore"
	"thermocline/tiering/format"
)

// Whoever is told that such a bucket has no cluster may delete the last backup.
func TestASourceWithADirectorysFilesIsNotCalledEmpty(t *testing.T) {
	inScene(t, func(s scene) {
		source := s.emptyBucket()
		source.write(format.MarkerKey+".o", s.bucket.read(format.MarkerKey))

		s.expect(s.round(restore.CopyOptions{From: source.Store}), nil, "copy them into a directory")
	})
}
