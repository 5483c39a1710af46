package schemalog

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata/schema"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

var names = bucket{cluster: "c"}

// start runs a broker's log until the test ends, or stop is called.
func start(t *testing.T, store object.Store, file string) (l *Log, stop func()) {
	l = New(Options{Store: store, Cluster: names.cluster, File: file, Eager: true, Logger: slog.New(slog.DiscardHandler)})
	ctx, cancel := context.WithCancel(t.Context())
	go l.Run(ctx)
	return l, func() { cancel(); <-l.ended }
}

func text(n int) string { return fmt.Sprintf(`{"type":"fixed","name":"F","size":%d}`, n) }

func register(t *testing.T, l *Log, n int) (id int32, _ error) {
	stored, err := l.Change(t.Context(), func(s *schema.State) (*schema.Proposal, error) {
		v, p, err := s.Register(schema.Request{Subject: fmt.Sprint("s", n), Schema: schema.Schema{Text: text(n)}})
		if v.Definition != nil {
			id = v.ID
		}
		return p, err
	})
	if stored.Definition != nil {
		id = stored.Definition.ID
	}
	return id, err
}

func registerAll(t *testing.T, l *Log, from, to int) {
	t.Helper()
	for n := from; n <= to; n++ {
		if id, err := register(t, l, n); int(id) != n {
			t.Fatalf("expected the id %d, found %d, %v", n, id, err)
		}
	}
}

// lookUp returns the text of an id, or the error's code.
func lookUp(t *testing.T, l *Log, id int) (found string) {
	err := l.Read(t.Context(), func(s *schema.State) error {
		d, err := s.Find(schema.Tag{ID: int32(id)})
		if err == nil {
			found = d.Text
		}
		return err
	})
	if err != nil {
		return fmt.Sprint(schema.CodeOf(err))
	}
	return found
}

func expect(t *testing.T, l *Log, id int, want string) {
	t.Helper()
	if got := lookUp(t, l, id); got != want {
		t.Errorf("id %d: expected %s, found %s", id, want, got)
	}
}

func remove(t *testing.T, store object.Store, keys ...string) {
	if _, err := store.Delete(t.Context(), keys); err != nil {
		t.Fatal(err)
	}
}

// Three brokers register at once, while requests fail, hang, and succeed without saying so.
func TestBrokersAgree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := faulty.New(memory.New(memory.Options{}), 1)
		store.SetLink(faulty.Link{FirstByte: 20 * time.Millisecond})
		store.SetFaults(faulty.Faults{Unavailable: 0.01, Burst: 2, Hang: 0.005, Cut: 0.01, Unclear: 0.1})
		var given sync.Map
		var clients sync.WaitGroup
		for range 3 {
			l, _ := start(t, store, "")
			for client := range 10 {
				clients.Go(func() {
					for n := client * 20; n < client*20+20; {
						id, err := register(t, l, n)
						if schema.CodeOf(err) == schema.StoreFailed {
							continue
						}
						if was, _ := given.LoadOrStore(id, n); err != nil || was != n {
							t.Errorf("the id %d was given to %v and %d: %v", id, was, n, err)
						}
						n++
					}
				})
			}
		}
		clients.Wait()
		store.SetFaults(faulty.Faults{})
		l, _ := start(t, store, "")
		count := 0
		for id, n := range given.Range {
			expect(t, l, int(id.(int32)), text(n.(int)))
			count++
		}
		if entries := l.Cached().Number(); count != 200 || entries >= 200 {
			t.Errorf("expected 200 ids in fewer entries, found %d in %d", count, entries)
		}
	})
}

func TestAnotherBrokersChangeShowsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := faulty.New(memory.New(memory.Options{}), 1)
		a, _ := start(t, store, "")
		b, _ := start(t, store, "")
		for n, delay := range []time.Duration{0, 1200 * time.Millisecond} {
			expect(t, b, n+1, "40403")
			store.SetLink(faulty.Link{FirstByte: delay})
			registerAll(t, a, n+1, n+1)
			expect(t, b, n+1, text(n+1))
		}
	})
}

func TestWithoutTheStore(t *testing.T) {
	for name, fault := range map[string]faulty.Faults{"refusing": {Unavailable: 1}, "hanging": {Hang: 1}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store, file := faulty.New(memory.New(memory.Options{}), 1), filepath.Join(t.TempDir(), "log")
				l, stop := start(t, store, file)
				registerAll(t, l, 1, 3)
				stop()
				whole, _ := os.ReadFile(file)
				if err := os.WriteFile(file, whole[:len(whole)-5], 0o600); err != nil { // as a power cut leaves it
					t.Fatal(err)
				}
				store.SetFaults(fault)
				l, _ = start(t, store, file)
				synctest.Wait()
				began := time.Now()
				expect(t, l, 1, text(1))
				if registerAll(t, l, 1, 2); time.Since(began) > syncBriefly {
					t.Errorf("what the broker knows took %v", time.Since(began))
				}
				expect(t, l, 3, "50001")
				if _, err := register(t, l, 4); schema.CodeOf(err) != schema.StoreFailed {
					t.Errorf("a new schema: found %v", err)
				}
				store.SetFaults(faulty.Faults{})
				<-time.After(requestWithin)
				registerAll(t, l, 3, 4)
				if now, _ := os.ReadFile(file); !strings.HasPrefix(string(now), string(whole)) {
					t.Error("the local copy was not mended")
				}
			})
		})
	}
}

func TestTheFirstUseFindsTheLocalCopy(t *testing.T) {
	store, file := faulty.New(memory.New(memory.Options{}), 1), filepath.Join(t.TempDir(), "log")
	l, stop := start(t, store, file)
	registerAll(t, l, 1, 1)
	stop()
	store.SetAway(true)
	l = New(Options{Store: store, Cluster: names.cluster, File: file, Logger: slog.New(slog.DiscardHandler)})
	go l.Run(t.Context())
	expect(t, l, 1, text(1))
}

func TestAFullBucket(t *testing.T) {
	store := faulty.New(memory.New(memory.Options{}), 1)
	l, stop := start(t, store, "")
	defer stop()
	registerAll(t, l, 1, 1)
	store.SetHook(func(op faulty.Op) error {
		if op.Kind == object.OpPut {
			return object.ErrFull
		}
		return nil
	})
	if _, err := register(t, l, 2); err == nil || !strings.Contains(err.Error(), "the bucket is full") {
		t.Errorf("found %v", err)
	}
	expect(t, l, 2, "40403")
	store.SetHook(nil)
	registerAll(t, l, 1, 2)
}

func TestLostEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, file := faulty.New(memory.New(memory.Options{}), 1), filepath.Join(t.TempDir(), "log")
		l, stop := start(t, store, file)
		registerAll(t, l, 1, 300)
		stop()

		// The pack has the first of them, and nothing has the others.
		lost := []string{names.entryKey(7)}
		for n := uint64(260); n < 299; n++ {
			lost = append(lost, names.entryKey(n))
		}
		remove(t, store, lost...)
		before := store.Counts(object.OpGet).Calls
		l, stop = start(t, store, "")
		expect(t, l, 7, text(7))
		expect(t, l, 260, "40403")
		if expect(t, l, 300, text(300)); store.Counts(object.OpGet).Calls-before > 100 || l.Cached().Lost() != 39 {
			t.Errorf("a new broker has sent %d requests, and lacks %d entries", store.Counts(object.OpGet).Calls-before, l.Cached().Lost())
		}
		stop()

		remove(t, store, names.entryKey(300))
		l, stop = start(t, store, file)
		registerAll(t, l, 301, 301)
		stop()
		l, stop = start(t, store, "")
		expect(t, l, 260, text(260))
		stop()

		remove(t, store, names.entryKey(301))
		if err := (bucket{store: store}).create(t.Context(), names.entryKey(301), []byte("damaged")); err != nil {
			t.Fatal(err)
		}
		l, _ = start(t, store, "")
		if id, err := register(t, l, 302); id <= 301 {
			t.Errorf("after a damaged last entry: expected an id that it cannot have had, found %d, %v", id, err)
		}
	})
}

func TestTheBucketsHistoryCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "log")
		l, stop := start(t, memory.New(memory.Options{}), file)
		registerAll(t, l, 1, 2)
		stop()
		store := memory.New(memory.Options{})
		other, _ := start(t, store, "")
		if _, err := register(t, other, 9); err != nil {
			t.Fatal(err)
		}
		l, _ = start(t, store, file)
		expect(t, l, 1, text(9))
		expect(t, l, 2, "40403")
		if _, err := os.Stat(file + asideSuffix); err != nil {
			t.Error(err)
		}
	})
}

func TestAnEntryUnderAnotherNumberIsDamaged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := bucket{store: memory.New(memory.Options{}), cluster: names.cluster}
		l, stop := start(t, b.store, "")
		registerAll(t, l, 1, 2)
		stop()
		line, err := b.readEntry(t.Context(), 1)
		if err == nil {
			err = b.create(t.Context(), b.entryKey(3), line)
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := b.readEntry(t.Context(), 3); !errors.Is(err, schema.ErrDamaged) {
			t.Errorf("a copy of entry 1 as entry 3: found %v", err)
		}
	})
}

// sameHeads is a store that gives every HEAD request the same response.
type sameHeads struct {
	object.Store
	err error
}

// Head implements object.Store.
func (s sameHeads) Head(context.Context, string) (object.Info, error) {
	return object.Info{}, s.err
}

func TestAnOutageIsNotTheEndOfTheLog(t *testing.T) {
	for _, response := range []error{object.ErrUnavailable, object.ErrCorrupt, nil} {
		numbers, err := EntryNumbers(t.Context(), sameHeads{memory.New(memory.Options{}), response}, "c")
		if !errors.Is(err, object.ErrUnavailable) {
			t.Errorf("%v for every key: expected an outage, found %v and %v", response, numbers, err)
		}
	}
}
