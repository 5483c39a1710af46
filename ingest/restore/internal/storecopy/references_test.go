package storecopy

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

var manySegments = flag.Int("storecopy.segments", 40_000, "how many segments the test of memory copies")

const cluster = "many"

var segmentBody = []byte("a segment")

// generated has runs in memory, and makes up each segment that is asked for.
type generated struct{ object.Store }

// GetRange implements object.Store.
func (g generated) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	if strings.HasSuffix(key, ".seg") {
		return copy(p, segmentBody[offset:]), nil
	}
	return g.Store.GetRange(ctx, key, offset, p)
}

// forgetful counts the objects that it is given, and knows each only until it is verified.
type forgetful struct {
	object.Store
	unverified sync.Map
	segments   atomic.Int64
	// after is called with the number of segments so far. Meanwhile it has the turn, for which other segments wait.
	after func(int64)
	turn  chan struct{}
}

// Put implements object.Store.
func (f *forgetful) Put(_ context.Context, key string, body object.Body, o object.PutOptions) error {
	f.unverified.Store(key, object.Info{Size: body.Size(), CRC32C: o.CRC32C, HasCRC: true})
	if strings.HasSuffix(key, ".seg") {
		f.turn <- struct{}{}
		f.after(f.segments.Add(1))
		<-f.turn
	}
	return nil
}

// Head implements object.Store.
func (f *forgetful) Head(_ context.Context, key string) (object.Info, error) {
	if info, ok := f.unverified.LoadAndDelete(key); ok {
		return info.(object.Info), nil
	}
	return object.Info{}, object.ErrNotFound
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// putRun writes a run with the rows of so many segments.
func putRun(t *testing.T, store object.Store, segments int) format.RunRow {
	var body bytes.Buffer
	w, err := format.NewRunWriter(&body, func(format.Fence) error { return nil }, format.RunInfo{Cluster: cluster, Shard: 1, ID: 1, Level: 1, First: 1, Last: format.SegmentID(segments)})
	must(t, err)

	name := format.Name{Kind: format.KindSegment, Shard: 1, Term: 1}
	must(t, w.Add(format.Extent{Partition: 1, Segment: 1, Length: 1}, 0, format.SegmentRef{Name: name}))
	for i := range segments {
		name.Number, name.Random = uint64(i), uint64(i)
		row := format.SegmentRow{ID: format.SegmentID(i + 1), Key: name.Key(), Size: int64(len(segmentBody)), CRC32C: object.CRC32C(segmentBody)}
		must(t, w.AddSegment(&row))
	}

	run, err := w.Finish()
	must(t, err)
	run.Key = format.Name{Kind: format.KindRun, Shard: 1, Term: 1, Number: 1}.Key()
	must(t, store.Put(t.Context(), format.ObjectKey(cluster, run.Key), bytes.NewReader(body.Bytes()), object.PutOptions{CRC32C: run.CRC32C}))
	return run
}

// heapObjects waits until all other goroutines are blocked: what they allocate during a collection would count as live.
func heapObjects() int64 {
	synctest.Wait()

	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapObjects)
}

func TestMemoryDoesNotGrowWithTheObjects(t *testing.T) { synctest.Test(t, copyManySegments) }

func copyManySegments(t *testing.T) {
	count := int64(*manySegments)
	source := memory.New(memory.Options{})
	run := putRun(t, source, *manySegments)

	var early, late atomic.Int64
	destination := &forgetful{turn: make(chan struct{}, 1), after: func(n int64) {
		switch n {
		case count / 10:
			early.Store(heapObjects())
		case count:
			late.Store(heapObjects())
		}
	}}

	c := New(Options{From: generated{source}, To: destination})
	c.cluster = cluster
	w := walk{Copier: c, slots: make(chan struct{}, DefaultParallel)}
	must(t, w.checkpoint(t.Context(), &checkpoint{
		Cut:       &format.Cut{Snapshots: []format.CutSnapshot{{}}},
		manifests: map[format.Name]*format.Manifest{{}: {Runs: []format.RunRow{run}}},
	}))

	grown := late.Load() - early.Load()
	t.Logf("%d segments were copied, while the heap went from %d to %d objects", destination.segments.Load(), early.Load(), late.Load())
	if destination.segments.Load() != count || grown > count/10 {
		t.Errorf("expected %d segments and a heap that does not grow with them", count)
	}
}

func TestTimeLeftFollowsThePace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const perSecond, seconds = pieceBytesMin, 100
		body := make([]byte, seconds*perSecond)
		source := memory.New(memory.Options{})
		must(t, source.Put(t.Context(), "slow", bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))

		c := New(Options{From: source, To: memory.New(memory.Options{}), BytesPerSecond: perSecond})
		c.transfer.begin()
		ended := make(chan error)
		go func() { ended <- c.transfer.copy(t.Context(), item{key: "slow", size: unknownSize}) }()

		<-time.After(seconds / 2 * time.Second)
		halfway, since := c.Progress(), time.Now()
		must(t, <-ended)

		if took := time.Since(since); (halfway.Left-took).Abs() > took/10 || halfway.Total != int64(len(body)) {
			t.Errorf("the second half took %v, and the progress was %+v", took, halfway)
		}
	})
}

func TestLargeObjectsGoThroughAFile(t *testing.T) {
	body := bytes.Repeat([]byte("0123456"), pieceBytes/6)
	source := memory.New(memory.Options{})
	must(t, source.Put(t.Context(), "large", bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))

	spooled, crc, release, err := newTransfer(Options{From: source}).spool(t.Context(), item{key: "large", size: int64(len(body))})
	defer release()
	must(t, err)

	found, err := object.Checksum(spooled)
	must(t, err)
	if want := object.CRC32C(body); crc != want || found != want {
		t.Errorf("expected CRC32C %08x, found %08x, and %08x in the file", want, crc, found)
	}
}

// listed makes up a listing of so many segments.
type listed struct {
	generated
	count int
}

// List implements object.Store.
func (l listed) List(_ context.Context, prefix, after string, fn func(object.Info) bool) error {
	for i := 0; i < l.count && prefix == cluster+"/"; i++ {
		if key := fmt.Sprintf("%s%010d.seg", prefix, i); key > after && !fn(object.Info{Key: key, Size: int64(len(segmentBody))}) {
			break
		}
	}
	return nil
}

// Head implements object.Store.
func (l listed) Head(context.Context, string) (object.Info, error) {
	return object.Info{Size: int64(len(segmentBody))}, nil
}

func TestAMovesMemoryDoesNotGrowWithTheObjects(t *testing.T) { synctest.Test(t, moveManySegments) }

func moveManySegments(t *testing.T) {
	count := int64(*manySegments)
	var early, late atomic.Int64
	destination := &forgetful{Store: memory.New(memory.Options{}), turn: make(chan struct{}, 1), after: func(n int64) {
		switch n {
		case count / 10:
			early.Store(heapObjects())
		case count:
			late.Store(heapObjects())
		}
	}}

	old := memory.New(memory.Options{})
	m := NewMover(MoveOptions{Options: Options{From: listed{generated{old}, *manySegments}, To: destination}})
	m.cluster, m.mark = cluster, format.Marker{Cluster: cluster, ID: "s"}
	must(t, marker.Write(t.Context(), old, m.mark))
	must(t, m.equalize(t.Context(), false))

	t.Logf("%d segments were moved, while the heap went from %d to %d objects", destination.segments.Load(), early.Load(), late.Load())
	if destination.segments.Load() != count || late.Load()-early.Load() > count/10 {
		t.Errorf("expected %d segments and a heap that does not grow with them", count)
	}
}
