package index_test

import (
	"bytes"
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"thermocline/index"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
	"thermocline/wal/vfs"
)

// ailing is a real file system on a device that can rot and hang.
type ailing struct {
	vfs.FS
	// stamps has the first stamp of each file, since damage on the device changes none.
	stamps sync.Map
	// Reads wait for the end of hangs, unless it is nil.
	hangs atomic.Pointer[chan struct{}]
}

type ailingFile struct {
	vfs.PageCached
	fs   *ailing
	name string
}

func sealOnAiling(t *testing.T) (*onDisk, *ailing) {
	fs := &ailing{}
	return sealOn(t, 20_000, func(dir string) vfs.FS {
		fs.FS = vfs.OS(dir)
		return fs
	}), fs
}

func (a *ailing) Open(name string) (vfs.File, error) {
	f, err := a.FS.Open(name)
	if err != nil {
		return nil, err
	}
	return &ailingFile{PageCached: f.(vfs.PageCached), fs: a, name: name}, nil
}

func (f *ailingFile) Stamp() (vfs.Stamp, error) {
	stamp, err := f.PageCached.Stamp()
	first, _ := f.fs.stamps.LoadOrStore(f.name, stamp)
	return first.(vfs.Stamp), err
}

func (f *ailingFile) ReadAt(p []byte, at int64) (int, error) {
	if hangs := f.fs.hangs.Load(); hangs != nil {
		<-*hangs
	}
	return f.PageCached.ReadAt(p, at)
}

// rot damages the first value of a partition on the device, and has the page cache give the file up.
func (d *onDisk) rot(ref format.PartitionRef) {
	d.unlock()

	first := d.shard.Partition(ref).Batches[0]
	for _, name := range d.files() {
		contents, err := os.ReadFile(name)
		d.must(err)
		at := bytes.Index(contents, first)
		if at < 0 {
			continue
		}

		f, err := os.OpenFile(name, os.O_RDWR, 0)
		d.must(err)
		_, err = f.WriteAt([]byte{^first[1000]}, int64(at+1000))
		d.must(errors.Join(err, f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()))
	}
}

// A response may wait for a slow consumer, and the kernel may give its pages up meanwhile. Sending it reads them again.
func TestPagesThatAResponseReadsAgainAreNotTrusted(t *testing.T) {
	d, _ := sealOnAiling(t)
	waiting := d.read(d.fromStart())
	if !waiting.InFiles() {
		t.Fatal("expected an answer in files")
	}

	d.rot(1)
	ranges, _, next := waiting.Files(waiting.Bytes, false)
	if got, err := io.ReadAll(ranges[0]); err == nil || !bytes.HasPrefix(d.want(1, 0, next), got) {
		t.Errorf("expected the response that has waited to fail before the damage, found %d bytes: %v", len(got), err)
	}
	waiting.Release()

	// This consumer comes after the damage.
	d.replay()
}

func TestADiskThatHangsUnderAnAnswerInFilesCostsOnlyGETs(t *testing.T) {
	d, fs := sealOnAiling(t)
	hangs := make(chan struct{})
	fs.hangs.Store(&hangs)

	var read sync.WaitGroup
	defer read.Wait()
	defer close(hangs)

	var served atomic.Bool
	read.Go(func() {
		if data, err := d.r.Read(t.Context(), d.fromStart()); err == nil {
			data.Release()
			served.Store(true)
		}
	})
	eventually(t, "the consumer is served from the store", served.Load)
}

// This is TestTransactionThatARestoreGaveUp for an answer in files.
func TestAnAnswerInFilesEndsWhereAnAbortHasNoMarker(t *testing.T) {
	d := sealOnDisk(t, 20_000)
	const ref = 2
	for _, b := range []batch.Batch{ofProducer("a", 100_000), tieringtest.Marker(7, 1, true), ofProducer("b", 100_000), tieringtest.Marker(7, 1, true)} {
		d.shard.Append([]format.PartitionRef{ref}, func(format.PartitionRef, int64) batch.Batch { return b })
	}
	d.roll()

	for _, files := range []bool{false, true} {
		data := d.read(index.ReadRequest{Partition: d.partition(ref), MaxBytes: 1 << 20, Committed: true, Files: files})
		data.AddAborted([]format.AbortedTransaction{{ProducerID: 7, LastOffset: 1}})
		if data.NextOffset != 2 {
			t.Errorf("in files %v: expected an end before the committed offset 2, which consumers would drop, found %d", data.InFiles(), data.NextOffset)
		}
		data.Release()
	}
}

// roll seals what has been appended since, and waits until the cache has it.
func (d *onDisk) roll() {
	s, err := tiering.Start(tiering.Options{
		Cluster: cluster, Shard: 1, Term: 2, Source: d.shard, Committer: d.shard, Store: d.mem,
		SegmentBytes: 1 << 40, SegmentAge: time.Hour, Tick: time.Hour, PaceFactor: -1, Keep: d.r.Keep,
	})
	d.must(err)
	defer s.Stop()

	before := d.r.Stats().Disk.Written
	d.must(s.Roll(background(d.t)))
	eventually(d.t, "the segment is in the cache", func() bool { return d.r.Stats().Disk.Written > before })
	d.keepInPageCache()
}
