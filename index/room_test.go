package index

import (
	"bytes"
	"context"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
)

// What the cache drops is gone altogether.
func TestEvictedBlocksAreForgotten(t *testing.T) {
	r := NewReader(memory.New(memory.Options{}), Options{BlockBytes: 1000})
	defer r.Close()
	for i := range uint32(500) {
		v, err := r.catalog.blocks.get(t.Context(), cacheKey{object: "x", number: i}, func(context.Context) (any, int64, error) { return i, 100, nil })
		if err != nil || v != i {
			t.Fatal(v, err)
		}
	}
	if c := r.catalog.blocks; len(c.entries) != c.lru.Len() || c.lru.Len() != 10 || c.used != 1000 {
		t.Fatalf("%d entries, %d in the list, %d bytes", len(c.entries), c.lru.Len(), c.used)
	}
}

// Read-ahead that nobody wants any more gives its connection back.
func TestUnwantedReadAheadKeepsNoConnection(t *testing.T) {
	r := NewReader(memory.New(memory.Options{}), Options{Connections: 8})
	defer r.Close()
	for range 20 {
		if r.ahead.fetch() {
			t.Fatal("an unwanted piece was fetched")
		}
	}
	if !r.link.conns.TryAcquire(8) || !r.link.conns.ahead.TryAcquire(7) {
		t.Fatal("connections are missing")
	}
}

// A read joins a GET that somebody's read-ahead has begun, and that fails for damage
// to another piece: the wanted one is fetched by itself.
func TestDamageFetchedTogether(t *testing.T) {
	store := memory.New(memory.Options{})
	good := batch.NewBuilder(batch.BuilderOptions{}).Add(1, nil, []byte("good")).Build()
	n := uint32(len(good))
	both := append(bytes.Clone(good), make([]byte, n)...)
	if err := store.Put(t.Context(), format.ObjectKey("c", "x"), bytes.NewReader(both), object.PutOptions{CRC32C: format.Checksum(both)}); err != nil {
		t.Fatal(err)
	}
	r := NewReader(store, Options{Cluster: "c"})
	defer r.Close()
	group := []piece{{Extent: format.Extent{Length: n}, epoch: good.LeaderEpoch(), key: "x"}, {Extent: format.Extent{Position: n, Length: n, FirstOffset: 1}, key: "x"}}
	c := r.data
	c.mu.Lock()
	s := newSpan(group)
	c.register(s)
	c.mu.Unlock()
	got := make(chan error)
	go func() {
		p, err := c.pinSound(t.Context(), group[0], joinSound)
		if err == nil && !bytes.Equal(p.bytes(), good) {
			err = fmt.Errorf("found %x", p.bytes())
		}
		got <- err
	}()
	for joined := false; !joined; {
		c.mu.Lock()
		joined = s.refs > 0
		c.mu.Unlock()
		runtime.Gosched()
	}
	c.demand(s, r.link.dataConnection())
	if s.err == nil {
		t.Fatal("the damage is not found")
	}
	if err := <-got; err != nil {
		t.Fatal(err)
	}
}

// A letter is a piece of an object: X is asked for, w is listed too, c is cached, and a dot is not wanted.
// Capitals come with one GET.
func TestAdjoining(t *testing.T) {
	for size, layouts := range map[uint32][]string{
		1 << 20:  {"X", "w.X.w", "wwwXWWWwww", "XWWWWW.w", "wwwWWXW.w", "WXWWWwww", "WWWWWX", "wXWWWWW"},
		64 << 10: {"W.X..W...w", "wcXW.W", "X.c.w"},
		16 << 10: {"X........W.......W", "X.........w"},
	} {
		for _, want := range layouts {
			c := newDataCache(&link{scope: &scope{}}, nil)
			var own *listed
			for i, letter := range strings.ToLower(want) {
				x := &listed{piece: piece{Extent: format.Extent{Position: uint32(i) * size, Length: size}}, getSize: getUsual}
				switch letter {
				case 'x':
					own = x
					c.listing.add(x)
				case 'w':
					c.listing.add(x)
				case 'c':
					c.spans.add(newSpan([]piece{x.piece}))
				}
			}

			found := bytes.ToLower([]byte(want))
			taken := c.listing.adjoining(own, c.spans)
			for i, x := range taken {
				if found[x.Position/size] -= 'a' - 'A'; i > 0 && taken[i-1].end() > x.Position {
					t.Errorf("%s: piece %d does not lie behind the one before", want, i)
				}
			}
			if string(found) != want {
				t.Errorf("expected %s, found %s", want, found)
			}
		}
	}
}

// Tiny pieces that lie far apart would make a GET of little but gaps.
func TestGapsAreABoundedShareOfAGet(t *testing.T) {
	c := newDataCache(&link{scope: &scope{}}, nil)
	for i := range uint32(100) {
		c.listing.add(&listed{piece: piece{Extent: format.Extent{Position: i * 20_000, Length: 1000}}, getSize: getUsual})
	}

	s, _ := c.gather(c.listing.byObject[""][0])
	if n := len(s.pieces); n < 2 || int(s.to) > gapMax+(gapsPerByte+1)*1000*n {
		t.Errorf("found %d pieces in %d bytes", n, s.to)
	}
}

// A GET of the index waits behind one of data, however many of those wait.
func TestIndexGoesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conns, start := newTurns(1), time.Now()
		get := func(data bool) {
			c := connection{of: conns, data: data}
			defer c.leave()
			if c.take(t.Context()) == nil && data {
				<-time.After(time.Second)
			}
		}
		var wg sync.WaitGroup
		defer wg.Wait()
		for range 10 {
			wg.Go(func() { get(true) })
		}
		synctest.Wait()
		if get(false); time.Since(start) > 2*time.Second {
			t.Errorf("it has waited for %v", time.Since(start))
		}
	})
}

// hangingStore answers at once, but never for objects whose names end with "hangs".
type hangingStore struct{ object.Store }

func (hangingStore) GetRange(ctx context.Context, key string, _ int64, p []byte) (int, error) {
	if !strings.HasSuffix(key, "hangs") {
		return len(p), nil
	}
	<-ctx.Done()
	return 0, object.NewError("get", key, object.ErrUnavailable, ctx.Err())
}

// GETs of the index that hang do not go first again and again: those of data would get
// one turn in each round, and time out.
func TestHangingIndexLetsDataThrough(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewReader(hangingStore{}, Options{Connections: 4})
		defer r.Close()
		sound := func([]byte) error { return nil }
		for i := range 12 { // Of one object, only one GET at a time would try.
			r.spawn(func() { _ = r.link.get(r.life, strconv.Itoa(i)+" hangs", 0, make([]byte, 1), sound) })
		}
		synctest.Wait()
		var gets errgroup.Group
		start := time.Now()
		for range 50 {
			gets.Go(func() error {
				return r.link.getOn(t.Context(), &connection{of: r.link.conns, data: true}, "x", 0, make([]byte, 1), false, sound)
			})
		}
		if err := gets.Wait(); err != nil || time.Since(start) > 4*getWithin {
			t.Errorf("%d GETs in %v: %v", r.Stats().Gets, time.Since(start), err)
		}
	})
}
