package fetch

import (
	"sync/atomic"
	"testing"

	"thermocline/wal/vfs"
)

// closingSlowly has files whose Close waits for the disk, as the last one of a removed file does.
type closingSlowly struct {
	vfs.FS
	responds chan struct{}
	closing  atomic.Int32
}

type slowFile struct {
	vfs.PageCached
	fs *closingSlowly
	// stamped tells a file of a response from one of the background reader.
	stamped bool
}

func (c *closingSlowly) Open(name string) (vfs.File, error) {
	f, err := c.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return &slowFile{PageCached: f.(vfs.PageCached), fs: c}, nil
}

func (f *slowFile) Stamp() (vfs.Stamp, error) {
	f.stamped = true
	return f.PageCached.Stamp()
}

func (f *slowFile) Close() error {
	if f.stamped {
		f.fs.closing.Add(1)
		<-f.fs.responds
	}
	return f.PageCached.Close()
}

func TestAFileThatClosesSlowlyHoldsUpNoOtherColdRead(t *testing.T) {
	fs := &closingSlowly{responds: make(chan struct{})}
	s, row, cold := startWithFiles(t, func(dir string) vfs.FS {
		fs.FS = vfs.OS(dir)
		return fs
	})
	defer close(fs.responds)

	ask(dial(t, s.Addr), patientFetch(12, row, 0))
	eventually(t, "the file is being closed", func() bool { return fs.closing.Load() > 0 })

	reads := func() int {
		cold.Mu.Lock()
		defer cold.Mu.Unlock()
		return cold.Reads
	}
	before := reads()

	other := patientFetch(12, row, 0, 0)
	other.Topics[0].Partitions = other.Topics[0].Partitions[1:]
	dial(t, s.Addr).Send(other)
	eventually(t, "another consumer's partition is read from the store", func() bool { return reads() > before })
}
