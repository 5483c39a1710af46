//go:build !linux

package vfs

import (
	"bytes"
	"os"
	"time"
)

// gathers would keep the buffers of direct writes, which only Linux has.
type gathers chan []byte

const gathersKept = 0

// osFile writes through the page cache. On macOS its Sync is F_FULLFSYNC.
type osFile struct{ *os.File }

func (o osFS) open(name string, flag int) (File, error) {
	f, err := os.OpenFile(o.path(name), flag, 0o644)
	if err != nil {
		return nil, err
	}
	return osFile{f}, nil
}

func (o osFile) Size() (int64, error) {
	st, err := o.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

func (o osFile) WriteAtv(bufs [][]byte, off int64) (int, error) {
	return o.WriteAt(bytes.Join(bufs, nil), off)
}

// event would be an eventfd, which only Linux has.
type event struct{}

func newEvent() *event { return nil }

func (*event) signal() {}

func (*event) await(time.Time, func(uintptr) bool) {}

func (*event) close() {}
