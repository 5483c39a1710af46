package index

import (
	"bytes"
	"math/rand"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"thermocline/index/internal/disk"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/vfs"
)

// slowDisk takes a moment to create a file.
type slowDisk struct{ vfs.FS }

func (d slowDisk) Create(name string) (vfs.File, error) {
	<-time.After(time.Millisecond)
	return d.FS.Create(name)
}

// Whoever has a span's memory next writes into it at once, so the disk must hold that memory or a copy.
func TestTheDiskGetsWhatItLackedOfASpan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		segment := make([]byte, 2<<20)
		rand.New(rand.NewSource(1)).Read(segment)
		key := format.Name{Kind: format.KindSegment, Shard: 1, Term: 1, Number: 1}.Key()
		store := memory.New(memory.Options{})
		if err := store.Put(t.Context(), format.ObjectKey("c", key), bytes.NewReader(segment), object.PutOptions{CRC32C: format.Checksum(segment)}); err != nil {
			t.Fatal(err)
		}

		r := NewReader(store, Options{Cluster: "c", Disk: DiskOptions{FS: slowDisk{vfs.NewMem(1)}, Dir: "cache", Bytes: 1 << 30, Lease: time.Hour}})
		defer r.Close()
		<-time.After(time.Second)

		const at = 100
		for _, x := range []struct{ bytes, fetched int64 }{{bufferLeast, bufferLeast}, {2 * bufferLeast, bufferLeast}, {2 * bufferLeast, 0}} {
			s := &span{ctx: t.Context(), pieces: []piece{{Extent: format.Extent{Position: at}, key: key}}, ends: []pieceEnd{{position: uint32(at + x.bytes)}}}
			s.buf, s.memory = r.data.buffers.get(at, x.bytes)
			if inPage := uintptr(unsafe.Pointer(&s.buf[0])) % disk.PageBytes; inPage != at {
				t.Errorf("%+v: expected the memory to begin at byte %d of a page, found %d", x, at, inPage)
			}

			before := r.Stats().GetBytes
			err := r.data.fill(s, &connection{of: r.link.conns}, func() error { return nil })
			if fetched := r.Stats().GetBytes - before; err != nil || fetched != x.fetched || !bytes.Equal(s.buf, segment[at:][:x.bytes]) {
				t.Fatalf("%+v: found wrong bytes, %d from the store, or the error %v", x, fetched, err)
			}
			if s.memory.holders.Load() == 1 {
				clear(s.buf)
			}

			<-time.After(time.Second)
			if holders := s.memory.holders.Load(); holders != 1 {
				t.Errorf("%+v: expected only the span to hold its memory in the end, found %d holders", x, holders)
			}
		}
	})
}
