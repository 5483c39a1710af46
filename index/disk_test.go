package index_test

import (
	"bytes"
	"errors"
	"log/slog"
	"math/rand"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
	"thermocline/wal/vfs"
)

const cachedPartitions = 3

// cached is a shard whose sealer hands its segments to a reader with a cache on the disk.
type cached struct {
	*bucket
	t       *testing.T
	objects *faulty.Store
	disk    vfs.FS
	reader  *index.Reader
	// memory is the reader's for data, or 0 for the default.
	memory int64
	// committed is the isolation of its consumers.
	committed bool
}

func sealIntoCache(t *testing.T) *cached { return sealBatches(t, 4, small) }

func sealBatches(t *testing.T, segments int, newBatch func(*rand.Rand, format.PartitionRef, int64) batch.Batch) *cached {
	c := &cached{t: t, bucket: &bucket{shard: tieringtest.New(1), mem: memory.New(memory.Options{})}, disk: vfs.NewMem(1)}
	c.objects = faulty.New(c.mem, 1)
	c.restart()

	bound := tiering.NewMemory(tiering.DefaultMemory)
	s, err := tiering.Start(tiering.Options{
		Cluster: cluster, Shard: 1, Term: 1, Source: c.shard, Committer: c.shard, Store: c.mem, Memory: bound,
		SegmentBytes: 1 << 40, SegmentAge: time.Hour, Tick: time.Hour, PaceFactor: -1, Keep: c.reader.Keep,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Stop()

	rng := rand.New(rand.NewSource(1))
	for range segments {
		for range 20 {
			c.shard.Append([]format.PartitionRef{0, 1, 2}, func(ref format.PartitionRef, next int64) batch.Batch { return newBatch(rng, ref, next) })
		}
		if err := s.Roll(t.Context()); err != nil {
			t.Fatal(err)
		}
	}

	synctest.Wait()
	if bound.Used() != 0 {
		t.Errorf("expected the sealer's memory to be free, found %d bytes used", bound.Used())
	}
	return c
}

// restart empties the memory, and keeps the disk.
func (c *cached) restart() {
	if c.reader != nil {
		c.reader.Close()
	}
	disk := index.DiskOptions{FS: c.disk, Dir: "cache", Bytes: 1 << 30, Lease: time.Hour}
	c.reader = newReader(c.t, c.objects, index.Options{Disk: disk, DataBytes: c.memory, Logger: slog.New(slog.DiscardHandler)})
	synctest.Wait()

	if err := c.reader.Warm(c.t.Context(), c.shard.Manifest()); err != nil {
		c.t.Fatal(err)
	}
}

// replay reads all partitions by some groups at once, and returns the bytes that came from the store.
func (c *cached) replay(groups int) int64 {
	before := c.reader.Stats().GetBytes

	var all sync.WaitGroup
	for i := range groups * cachedPartitions {
		all.Go(func() { c.readPartition(format.PartitionRef(i % cachedPartitions)) })
	}
	all.Wait()

	synctest.Wait()
	return c.reader.Stats().GetBytes - before
}

func (c *cached) readPartition(ref format.PartitionRef) {
	p := c.partition(ref)
	var got []byte
	for offset := int64(0); offset < p.TieredEnd; {
		d, err := c.reader.Read(c.t.Context(), index.ReadRequest{Partition: p, Offset: offset, MaxBytes: 1000, MinOne: true, Committed: c.committed})
		if err != nil {
			c.t.Error(err)
			return
		}
		got = append(got, bytes.Join(d.Pieces, nil)...)
		offset = d.NextOffset
		d.Release()
	}

	if !bytes.Equal(got, c.want(ref, 0, p.TieredEnd)) {
		c.t.Errorf("partition %d: a consumer has got a wrong byte", ref)
	}
}

func TestWhatWasSealedOrFetchedIsReadFromTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := sealIntoCache(t)
		c.restart()
		if fetched := c.replay(1); fetched != 0 {
			t.Errorf("after the upload and a restart: expected nothing from the store, found %d bytes", fetched)
		}
		once := c.reader.Stats().Disk.Read

		c.reader.Close()
		if err := index.DiscardDisk(c.disk, "cache"); err != nil {
			t.Fatal(err)
		}
		c.restart()
		if fetched := c.replay(4); fetched != once {
			t.Errorf("four groups on an empty disk: expected %d bytes from the store, found %d", once, fetched)
		}

		c.restart()
		if fetched := c.replay(1); fetched != 0 {
			t.Errorf("after a replay and a restart: expected nothing from the store, found %d bytes", fetched)
		}
	})
}

func TestTheEndsOfTransactionsAreReadFromTheDisk(t *testing.T) {
	transactional := func(_ *rand.Rand, _ format.PartitionRef, next int64) batch.Batch {
		if next%2 == 0 {
			return ofProducer("a", 100)
		}
		return tieringtest.Marker(7, 1, next%4 == 1)
	}

	synctest.Test(t, func(t *testing.T) {
		c := sealBatches(t, 4, transactional)
		c.committed = true
		c.restart()
		if fetched := c.replay(1); fetched != 0 {
			t.Errorf("expected nothing from the store, found %d bytes", fetched)
		}

		c.disk = failReads(c.disk, func(vfs.Op) error { return vfs.ErrInjected })
		c.restart()
		if aborted, err := c.reader.Aborted(t.Context(), c.partition(0), 0, 80); err != nil || len(aborted) != 20 {
			t.Errorf("from a disk that fails: expected 20 aborted transactions, found %d: %v", len(aborted), err)
		}

		// These bytes pass the disk's own checksums.
		c.disk = vfs.NewMem(1)
		c.restart()
		for _, row := range c.shard.Manifest().Segments {
			zeros := make([]byte, row.Size)
			row.CRC32C = format.Checksum(zeros)
			c.reader.Keep(row, bytes.NewReader(zeros), time.Now(), func() {})
			synctest.Wait()
		}
		if aborted, err := c.reader.Aborted(t.Context(), c.partition(0), 0, 80); err != nil || len(aborted) != 20 || c.reader.Stats().Disk.Read == 0 {
			t.Errorf("from a disk with wrong bytes: expected it to be read, and 20 aborted transactions, found %d: %v", len(aborted), err)
		}
	})
}

// largeBatch makes spans that have memory of a pool, and are read in place.
func largeBatch(rng *rand.Rand, _ format.PartitionRef, _ int64) batch.Batch {
	value := make([]byte, 40<<10)
	rng.Read(value)
	b := batch.NewBuilder(batch.BuilderOptions{})
	b.Add(1, nil, value)
	return b.Build()
}

// slowToWrite creates no file until it is mended.
type slowToWrite hanging

func (s slowToWrite) Create(name string) (vfs.File, error) {
	<-s.mended
	return s.FS.Create(name)
}

// The disk would give another span's bytes checksums of their own, and serve them as these.
func TestMemoryThatWaitsForTheDiskIsNotUsedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := sealBatches(t, 8, largeBatch)

		mended := make(chan struct{})
		c.disk = slowToWrite{vfs.NewMem(1), mended}
		c.memory = 2 << 20
		c.restart()
		c.replay(1)

		close(mended)
		synctest.Wait()
		c.restart()
		c.replay(1)
		if read, want := c.reader.Stats().Disk.Read, 8*20*cachedPartitions*int64(40<<10); read < want || c.reader.Stats().GetBytes > want/20 {
			t.Errorf("expected the disk to have all %d bytes, and only the index to be fetched, found %+v", want, c.reader.Stats())
		}
	})
}

// A read that was left behind writes into its memory before any checksum is looked at.
func TestALateReadSpoilsNoSpan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := sealBatches(t, 1, largeBatch)
		mended := make(chan struct{})
		c.disk = hanging{failReads(c.disk, func(op vfs.Op) error {
			if op.Len < 256<<10 {
				return nil
			}
			return &vfs.Fault{Flip: &vfs.Flip{Off: op.Off}}
		}), mended}
		c.restart()
		c.replay(1)

		close(mended)
		synctest.Wait()
		if fetched := c.replay(1); fetched != 0 || c.reader.Stats().Disk.Damaged == 0 {
			t.Errorf("expected a late read of wrong bytes, and a replay from memory, found %+v", c.reader.Stats())
		}
	})
}

func TestABadDiskCostsOnlyGETs(t *testing.T) {
	for what, spoil := range map[string]func(c *cached) vfs.FS{
		"flips bits": func(c *cached) vfs.FS {
			return failReads(c.disk, func(op vfs.Op) error { return &vfs.Fault{Flip: &vfs.Flip{Off: op.Off + int64(op.N%op.Len)}} })
		},
		"fails": func(c *cached) vfs.FS { return failReads(c.disk, func(vfs.Op) error { return vfs.ErrInjected }) },
		"hangs": func(c *cached) vfs.FS { return hanging{c.disk, c.t.Context().Done()} },
	} {
		synctest.Test(t, func(t *testing.T) {
			c := sealIntoCache(t)
			c.disk = spoil(c)
			c.restart()

			if fetched := c.replay(2); fetched == 0 || c.reader.Stats().Disk.Read != 0 {
				t.Errorf("a disk that %s: expected all bytes from the store, found %+v", what, c.reader.Stats())
			}
		})
	}
}

func failReads(disk vfs.FS, fault func(vfs.Op) error) vfs.FS {
	return vfs.NewFaulty(disk, func(op vfs.Op) error {
		if op.Kind != vfs.OpRead {
			return nil
		}
		return fault(op)
	})
}

// hanging opens no file until it is mended. A vfs.Faulty would hang with its mutex held, which stops the bubble's clock.
type hanging struct {
	vfs.FS
	mended <-chan struct{}
}

func (h hanging) Open(name string) (vfs.File, error) {
	<-h.mended
	return h.FS.Open(name)
}

// The scrubber keeps an orphan, and compaction a tombstone, because the store has lost a segment.
func TestTheDiskHidesNoLossFromUpkeep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := sealIntoCache(t)
		c.restart()
		c.objects.SetObject(format.ObjectKey(cluster, c.shard.Manifest().Segments[0].Key), faulty.Ailment{Lost: true})
		c.replay(1)

		p := c.partition(0)
		_, err := c.reader.Read(t.Context(), index.ReadRequest{Partition: p, MaxBytes: 1, MinOne: true, FromStore: true})
		if !errors.Is(err, object.ErrNotFound) {
			t.Errorf("expected a read from the store to miss the segment, found %v", err)
		}

		err = c.reader.EachExtent(t.Context(), p, 0, func(x *index.Extent) bool {
			err := c.reader.EachBatch(t.Context(), x, func(batch.Batch) bool {
				t.Error("a lost extent has a batch")
				return false
			})
			if err != nil {
				t.Error(err)
			}
			return false
		})
		if err != nil {
			t.Fatal(err)
		}
	})
}
