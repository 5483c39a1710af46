package wal

import (
	"path"
	"testing"

	"thermocline/wal/vfs"
)

// changingFile takes one file from the next of its versions each time that it is opened.
type changingFile struct {
	vfs.FS
	name     string
	versions []vfs.FS
}

func (c *changingFile) Open(name string) (vfs.File, error) {
	if path.Base(name) != c.name {
		return c.FS.Open(name)
	}

	version := c.versions[0]
	c.versions = c.versions[1:]
	return version.Open(name)
}

func TestVerifyBelievesOnlyDamageThatStays(t *testing.T) {
	mem, l := written(t)
	name := l.files[0].name
	unwritten := func(block int64) vfs.FS {
		disk := mem.Crash(1)
		patch(t, disk, name, block*blockSize, make([]byte, 2*blockSize))
		return disk
	}

	for second, stays := range map[int64]bool{1: true, 7: false} {
		disk := &changingFile{FS: mem.Crash(1), name: name, versions: []vfs.FS{unwritten(1), unwritten(second)}}

		r, err := Verify(disk, "wal")
		if err != nil || (len(r.Damaged) > 0) != stays || (r.Headers > 0) != stays {
			t.Errorf("expected damage: %v, found %v, %d headers and the error %v", stays, r.Damaged, r.Headers, err)
		}
	}
}
