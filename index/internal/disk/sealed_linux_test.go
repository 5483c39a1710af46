package disk

import (
	"bytes"
	"context"
	"log/slog"
	"testing"
	"time"

	"thermocline/tiering/format"
	"thermocline/wal/sleep"
	"thermocline/wal/vfs"
)

// openOnDisk returns a cache on a real directory once it is open, and a wait that fails after a minute.
func openOnDisk(t *testing.T, root string) (*Cache, func(what string, ok func() bool)) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	await := func(what string, ok func() bool) {
		for !ok() {
			if !sleep.For(ctx, time.Millisecond) {
				t.Fatalf("never came: %s", what)
			}
		}
	}

	c := Open(Options{FS: vfs.OS(root), Dir: ".", Bytes: 1 << 30, Lease: time.Hour}, Store{}, slog.New(slog.DiscardHandler))
	t.Cleanup(c.Close)
	await("the cache is open", func() bool { return c.Stats().Limit > 0 })
	return c, await
}

func TestOpenSealedFilesAreBounded(t *testing.T) {
	c, await := openOnDisk(t, t.TempDir())

	var held []*Sealed
	for i := range uint64(sealedOpenMax + 10) {
		key, body := format.Name{Kind: format.KindSegment, Shard: 1, Term: 1, Number: i}.Key(), []byte("segment")
		c.Offer(Fill{Key: key, Body: bytes.NewReader(body), Release: func() {}, Stored: time.Now(), Sealed: true, CRC32C: format.Checksum(body)})
		await("the segment is written", func() bool { return c.HasSealed(key) })

		if s := c.OpenSealed(key); s != nil {
			held = append(held, s, c.OpenSealed(key))
		}
	}
	if len(held) != 2*sealedOpenMax {
		t.Errorf("expected %d files with two holders each, found %d holders", sealedOpenMax, len(held))
	}

	for _, s := range held {
		s.Release()
	}
	await("the files are closed", func() bool { return c.sealedOpen.Load() == 0 })
}
