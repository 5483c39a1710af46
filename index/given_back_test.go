package index

import (
	"bytes"
	"container/list"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
)

// InUse returns the bytes of the spans that somebody holds, and the bytes that are charged for no span.
func (r *Reader) InUse() (pinned, copied int64) {
	c := r.data
	c.mu.Lock()
	defer c.mu.Unlock()

	copied = c.used
	for _, spans := range []*list.List{&c.spare, &c.passed, &c.kept, &c.ahead} {
		for e := spans.Front(); e != nil; e = e.Next() {
			copied -= e.Value.(*span).charge
		}
	}
	return c.pinned, copied
}

// A GET has the one try of an object that has hung, and ends while it waits for a connection.
func TestAGetThatGivesUpPassesItsTryOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewReader(hangingStore{}, Options{Connections: 1})
		defer r.Close()
		r.link.hanging.hung("x", time.Hour)

		own, other := r.link.dataConnection(), r.link.dataConnection()
		if err := own.take(t.Context()); err != nil {
			t.Fatal(err)
		}
		taken := make(chan error, 1)
		go func() { taken <- other.take(t.Context()) }()
		synctest.Wait()

		get := func(conn *connection) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return r.link.getOn(ctx, conn, "x", 0, make([]byte, 1), false, func([]byte) error { return nil })
		}
		if err, otherErr := get(own), <-taken; err == nil || otherErr != nil {
			t.Fatalf("expected the only connection to go to the other GET, found %v and %v", err, otherErr)
		}
		if err := get(other); err != nil {
			t.Errorf("the object responds again, and cannot be read: %v", err)
		}
	})
}

// A GET brings the bytes between its pieces too, and nothing has checked those when a read comes for them.
func TestDamageBetweenThePiecesOfAGetIsFound(t *testing.T) {
	var segment []byte
	var pieces []piece
	for offset := range int64(3) {
		b := batch.NewBuilder(batch.BuilderOptions{BaseOffset: offset}).Add(1, nil, []byte("value")).Build()
		extent := format.Extent{Position: uint32(len(segment)), Length: uint32(len(b)), FirstOffset: offset}
		segment, pieces = append(segment, b...), append(pieces, piece{Extent: extent, epoch: b.LeaderEpoch(), key: "x"})
	}

	for _, flip := range []byte{0, 1} {
		segment[pieces[1].end()-2] ^= flip
		store := memory.New(memory.Options{})
		if err := store.Put(t.Context(), format.ObjectKey("c", "x"), bytes.NewReader(segment), object.PutOptions{CRC32C: format.Checksum(segment)}); err != nil {
			t.Fatal(err)
		}
		r := NewReader(store, Options{Cluster: "c"})
		t.Cleanup(r.Close)

		s := newSpan([]piece{pieces[0], pieces[2]})
		r.data.mu.Lock()
		r.data.register(s)
		r.data.mu.Unlock()
		if r.data.demand(s, r.link.dataConnection()); s.err != nil {
			t.Fatal(s.err)
		}

		_, err := r.data.pinSound(t.Context(), pieces[1], joinSound)
		if flip == 0 && err != nil || flip != 0 && !errors.Is(err, format.ErrCorrupt) {
			t.Errorf("with %d bits flipped, found the error %v", flip, err)
		}
	}
}
