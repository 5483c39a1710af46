package index_test

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"math/rand"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"thermocline/index"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
	"thermocline/wal/vfs"
)

// onDisk is a shard whose segments are in a cache on a real disk.
type onDisk struct {
	*bucket
	t   *testing.T
	dir string
	fs  vfs.FS
	r   *index.Reader
	// unlock lets the kernel give up the pages of the first three segments.
	unlock func()
}

// sealOnDisk writes two partitions, with transactions, gaps and changes of epoch among batches of about a size.
func sealOnDisk(t *testing.T, size int) *onDisk {
	d := sealOn(t, size, vfs.OS)
	d.must(d.r.Warm(background(t), d.shard.Manifest()))
	return d
}

// sealOn is sealOnDisk on any file system, with a reader that knows no directory yet.
func sealOn(t *testing.T, size int, mount func(dir string) vfs.FS) *onDisk {
	d := &onDisk{t: t, dir: t.TempDir(), bucket: &bucket{shard: tieringtest.New(1), mem: memory.New(memory.Options{})}}
	d.fs = mount(d.dir)
	d.open()

	s, err := tiering.Start(tiering.Options{
		Cluster: cluster, Shard: 1, Term: 1, Source: d.shard, Committer: d.shard, Store: d.mem,
		SegmentBytes: 1 << 40, SegmentAge: time.Hour, Tick: time.Hour, PaceFactor: -1, Keep: d.r.Keep,
	})
	d.must(err)
	defer s.Stop()

	rng := rand.New(rand.NewSource(1))
	for segment := range 3 {
		for range (2 << 20) / size {
			d.shard.Epoch += int32(rng.Intn(100) / 99)
			d.shard.Append([]format.PartitionRef{0, 1}, func(format.PartitionRef, int64) batch.Batch { return randomBatch(rng, size) })

			if b := d.shard.Partition(0).Transact(rng, 2); rng.Intn(8) == 0 {
				d.shard.Append([]format.PartitionRef{0}, func(format.PartitionRef, int64) batch.Batch { return b })
			}
		}
		d.must(s.Roll(background(t)))

		written := func() bool {
			return len(d.files()) == segment+1 && d.r.Stats().Disk.Written >= int64(segment+1)*(7<<19)
		}
		eventually(t, "the segment is in the cache", written)
	}

	d.unlock = d.keepInPageCache()
	return d
}

func (d *onDisk) keepInPageCache() (release func()) {
	release, err := vfs.KeepInPageCache(d.dir)
	d.t.Cleanup(release)
	if err != nil {
		d.t.Log(err) // Most kernels keep the pages anyway.
	}
	return release
}

func randomBatch(rng *rand.Rand, size int) batch.Batch {
	if rng.Intn(200) == 0 {
		return batch.Gap(0, 3, 0)
	}

	b := batch.NewBuilder(batch.BuilderOptions{})
	for range 2 {
		value := make([]byte, size/4+rng.Intn(size/2))
		rng.Read(value)
		b.Add(1, nil, value)
	}
	return b.Build()
}

func (d *onDisk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *onDisk) open() {
	disk := index.DiskOptions{FS: d.fs, Dir: ".", Bytes: 1 << 30, Lease: time.Hour}
	d.r = newReader(d.t, d.mem, index.Options{Disk: disk, Logger: slog.New(slog.DiscardHandler)})
	eventually(d.t, "the cache is open", func() bool { return d.r.Stats().Disk.Limit > 0 })
}

func (d *onDisk) files() []string {
	names, err := filepath.Glob(filepath.Join(d.dir, "*.cold"))
	d.must(err)
	return names
}

func (d *onDisk) contents(ranges []*io.SectionReader) (all []byte) {
	for _, r := range ranges {
		part, err := io.ReadAll(io.NewSectionReader(r, 0, r.Size()))
		d.must(err)
		all = append(all, part...)
	}
	return all
}

// replay reads a partition as a consumer does, compares it with the log, and returns how many bytes came in files.
func (d *onDisk) replay() (inFiles int) {
	p := d.partition(1)
	var got []byte
	for offset := int64(0); offset < p.TieredEnd; {
		data, err := d.r.Read(background(d.t), index.ReadRequest{Partition: p, Offset: offset, MaxBytes: 1 << 20, MinOne: true, Files: true})
		d.must(err)

		got = append(got, bytes.Join(data.Pieces, nil)...)
		if data.InFiles() {
			ranges, n, _ := data.Files(data.Bytes, false)
			got = append(got, d.contents(ranges)...)
			inFiles += n
		}
		offset = data.NextOffset
		data.Release()
	}

	if !bytes.Equal(got, d.want(1, 0, p.TieredEnd)) {
		d.t.Error("a consumer has got a wrong byte")
	}
	return inFiles
}

func TestAnAnswerInFilesEqualsOneInMemory(t *testing.T) {
	d := sealOnDisk(t, 20_000)
	rng := rand.New(rand.NewSource(2))
	inFiles, withAborted := 0, 0

	// Far more than can be open at once, so a file that stays open shows.
	const reads = 600
	for range reads {
		p := d.partition(format.PartitionRef(rng.Intn(2)))
		offset := rng.Int63n(p.TieredEnd)
		req := index.ReadRequest{
			Partition: p, Offset: offset, UpTo: offset + 1 + rng.Int63n(p.TieredEnd), MaxBytes: rng.Intn(3 << 20),
			MinOne: rng.Intn(2) == 0, Committed: true, HideGaps: rng.Intn(2) == 0, Files: true,
		}

		data, err := d.r.Read(background(t), req)
		d.must(err)
		if data.InFiles() {
			inFiles++
			withAborted += min(len(data.Aborted), 1)
			d.compareWithMemory(req, data, rng.Intn(data.Bytes))
		}
		data.Release()
	}

	if inFiles < reads/2 || withAborted == 0 {
		t.Errorf("expected most of %d answers in files and some with aborted transactions, found %d and %d", reads, inFiles, withAborted)
	}
}

func (d *onDisk) compareWithMemory(req index.ReadRequest, data *index.Data, cut int) {
	if data.Bytes > req.MaxBytes || data.NextOffset <= req.Offset {
		d.t.Fatalf("%+v: found %d bytes up to offset %d", req, data.Bytes, data.NextOffset)
	}

	for _, limit := range []int{data.Bytes, cut} {
		ranges, n, next := data.Files(limit, false)
		want, wantNext, _ := d.fromMemory(req, limit)

		// A read into memory also passes the hidden gaps at its end.
		sameEnd := next == wantNext || req.HideGaps && next < wantNext && d.gapAt(req, next)
		if got := d.contents(ranges); !bytes.Equal(got, want) || n != len(want) || !sameEnd {
			d.t.Fatalf("offset %d, within %d bytes: expected %d bytes up to %d, found %d up to %d", req.Offset, limit, len(want), wantNext, n, next)
		}
	}

	if _, n, _ := data.Files(0, true); n == 0 {
		d.t.Fatal("expected the first batch whatever its size")
	}
	if _, _, want := d.fromMemory(req, data.Bytes); len(want)+len(data.Aborted) > 0 && !reflect.DeepEqual(want, data.Aborted) {
		d.t.Fatalf("offset %d: expected the aborted transactions %v, found %v", req.Offset, want, data.Aborted)
	}
}

func (d *onDisk) gapAt(req index.ReadRequest, offset int64) bool {
	b, _, err := batch.Next(d.want(req.Partition.Ref, offset, req.Partition.TieredEnd))
	return err == nil && b.IsGap() && b.BaseOffset() == offset
}

// fromMemory reads until it has all that fits, since one read takes only what is there already.
func (d *onDisk) fromMemory(req index.ReadRequest, limit int) (all []byte, next int64, aborted []format.AbortedTransaction) {
	var whole index.Data
	req.Files, req.MinOne = false, false

	for len(all) < limit && req.Offset < min(req.UpTo, req.Partition.TieredEnd) {
		req.MaxBytes = limit - len(all)
		data, err := d.r.Read(background(d.t), req)
		d.must(err)

		all = append(all, bytes.Join(data.Pieces, nil)...)
		whole.AddAborted(data.Aborted)
		data.Release()
		if data.Bytes == 0 {
			break
		}
		req.Offset = data.NextOffset
	}
	return all, req.Offset, whole.Aborted
}

func TestOnlyCheckedPagesAreSentFromFiles(t *testing.T) {
	flip := func(name string) error {
		contents, err := os.ReadFile(name)
		for at := 1000; at < len(contents); at += 10_000 {
			contents[at] ^= 1
		}
		return errors.Join(err, os.WriteFile(name, contents, 0o600))
	}

	for what, spoil := range map[string]func(name string) error{
		"changed":   flip,
		"truncated": func(name string) error { return os.Truncate(name, 1<<20) },
		"removed":   os.Remove,
		"changed, with the former time": func(name string) error {
			before, err := os.Stat(name)
			if err != nil {
				return err
			}
			return errors.Join(flip(name), os.Chtimes(name, before.ModTime(), before.ModTime()))
		},
	} {
		t.Run(what, func(t *testing.T) {
			d := sealOnDisk(t, 20_000)
			if d.replay() == 0 {
				t.Fatal("expected answers in files before the damage")
			}

			d.awaitTick()
			for _, name := range d.files() {
				d.must(spoil(name))
			}
			if n := d.replay(); n > 0 {
				t.Errorf("expected nothing in files, found %d bytes", n)
			}
		})
	}
}

// awaitTick waits until a change gets another time than the last one. Older kernels keep a file's times by their tick.
func (d *onDisk) awaitTick() {
	probe := filepath.Join(d.dir, "probe")
	touch := func() time.Time {
		d.must(os.WriteFile(probe, []byte{1}, 0o600))
		info, err := os.Stat(probe)
		d.must(err)
		return info.ModTime()
	}

	first := touch()
	eventually(d.t, "the time of files moves on", func() bool { return touch().After(first) })
}

func TestFilesOfAnEarlierStartAreChecked(t *testing.T) {
	d := sealOnDisk(t, 20_000)
	d.r.Close()
	d.open()

	if n := d.replay(); n > 0 || d.r.Stats().Disk.Read == 0 {
		t.Errorf("expected checked reads of the disk, found %d bytes in files of %d", n, d.r.Stats().Disk.Read)
	}
}

// The disk may have damaged what the page cache has given up.
func TestEvictedPagesAreChecked(t *testing.T) {
	d := sealOnDisk(t, 20_000)
	d.unlock()
	for _, name := range d.files() {
		f, err := os.Open(name)
		d.must(err)
		d.must(errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close()))
	}

	// A file system in memory gives up nothing.
	var volume unix.Statfs_t
	d.must(unix.Statfs(d.dir, &volume))
	inMemory := volume.Type == unix.TMPFS_MAGIC

	if n := d.replay(); (n > 0) != inMemory {
		t.Errorf("in memory: %v, and %d bytes came in files", inMemory, n)
	}
}

func TestSmallBatchesAreReadIntoMemory(t *testing.T) {
	if n := sealOnDisk(t, 1000).replay(); n > 0 {
		t.Errorf("expected nothing in files, found %d bytes", n)
	}
}

// fromStart asks for the first megabyte of a partition without transactions.
func (d *onDisk) fromStart() index.ReadRequest {
	return index.ReadRequest{Partition: d.partition(1), MaxBytes: 1 << 20, MinOne: true, Files: true}
}

func (d *onDisk) read(req index.ReadRequest) *index.Data {
	d.t.Helper()
	data, err := d.r.Read(background(d.t), req)
	d.must(err)
	return data
}

// descriptors counts those that this process has of the cache's files. The background reader may have two.
func (d *onDisk) descriptors() (n int) {
	links, err := filepath.Glob("/proc/self/fd/*")
	d.must(err)

	for _, link := range links {
		name, _ := os.Readlink(link) // It may have been closed since.
		if strings.HasPrefix(name, d.dir) && strings.Contains(name, ".cold") {
			n++
		}
	}
	return n
}

func (d *onDisk) loseSegment(i int) {
	_, err := d.mem.Delete(background(d.t), []string{format.ObjectKey(cluster, d.shard.Manifest().LevelZero()[i].Key)})
	d.must(err)
}

// A response has many partitions of the same segment.
func TestAnswersShareTheirFiles(t *testing.T) {
	d := sealOnDisk(t, 20_000)

	var held []*index.Data
	for range 300 {
		data := d.read(d.fromStart())
		held = append(held, data)
		if !data.InFiles() {
			t.Fatalf("answer %d is not in files", len(held))
		}
	}
	if open, most := d.descriptors(), len(d.files())+1; open > most { // One is the background reader's.
		t.Errorf("expected up to %d open files, found %d", most, open)
	}

	for _, data := range held {
		data.Release()
	}
	eventually(t, "the files are closed", func() bool { return d.descriptors() == 0 })
}

func TestAnAnswerThatIsGivenUpClosesItsFiles(t *testing.T) {
	d := sealOnDisk(t, 20_000)
	short := d.fromStart()
	short.UpTo = 1

	// The collector would close a file that was forgotten, but it would stay counted as open.
	for range 200 {
		d.read(short).Release()
	}
	if d.replay() == 0 {
		t.Error("expected answers in files after many that were too short for them")
	}
}

func TestAnAnswerInFilesEndsBeforeALostSegment(t *testing.T) {
	d := sealOn(t, 20_000, vfs.OS)
	d.loseSegment(1)

	req := d.fromStart()
	req.MaxBytes = 16 << 20
	data := d.read(req)
	defer data.Release()
	if !data.InFiles() {
		t.Fatal("expected an answer in files")
	}

	ranges, n, next := data.Files(data.Bytes, false)
	if want := d.want(1, 0, next); !bytes.Equal(d.contents(ranges), want) {
		t.Errorf("expected all %d bytes below offset %d, found %d", len(want), next, n)
	}
}

func TestFilesHideNoLossFromAReadOfTheStore(t *testing.T) {
	d := sealOnDisk(t, 20_000)
	d.loseSegment(0)

	req := d.fromStart()
	req.FromStore = true
	if data, err := d.r.Read(background(t), req); err == nil {
		data.Release()
		t.Error("expected an error for a segment that only the cache has")
	}
}

func TestAReadThatFailsClosesItsFiles(t *testing.T) {
	d := sealOn(t, 20_000, vfs.OS)
	d.loseSegment(1)

	// The lost segment may have had the marker of a transaction that is open before it.
	req := index.ReadRequest{Partition: d.partition(0), MaxBytes: 16 << 20, Committed: true, Files: true}
	for data, err := d.r.Read(background(t), req); err == nil; data, err = d.r.Read(background(t), req) {
		req.Offset = data.NextOffset
		data.Release()
	}

	eventually(t, "the files are closed", func() bool { return d.descriptors() == 0 })
}

func TestWhatWasReadFromTheDiskDoesNotStayInMemory(t *testing.T) {
	d := sealOnDisk(t, 20_000)

	// Backwards, nothing is read ahead.
	read := int64(0)
	for _, b := range slices.Backward(d.shard.Partition(1).Batches) {
		d.read(index.ReadRequest{Partition: d.partition(1), Offset: b.BaseOffset(), MaxBytes: 1, MinOne: true}).Release()
		read += int64(len(b))
	}

	if held := d.r.Stats().DataBytes; held > read*3/4 {
		t.Errorf("expected a part of %d bytes in memory, found %d", read, held)
	}
}
