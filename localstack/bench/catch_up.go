package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/processes"
	"thermocline/wal/sleep"
	"thermocline/wal/vfs"
)

// Consumers that are behind. The records come at a rate that leaves the disk time for a cache.
const (
	rowFirstGroup  = "catch up after 50 MB/s, first group"
	rowSecondGroup = "catch up after 50 MB/s, second group"
	rowDiskGroup   = "catch up after 50 MB/s, from the disk"
	rowCatchUpAck  = "catch up after 50 MB/s, ack p99 of the writes"
	// These follow the name of a group's row.
	rowCPU     = ", broker CPU"
	rowFetched = ", from the store"

	// These have brokers and clients with nothing set, and a distant store.
	rowLastPaced = "replay: catch up on the last 2 GB, written at 50 MB/s"
	rowLastFull  = "replay: catch up on the last 2 GB, written at full speed"

	catchUpRate  = 50e6
	catchUpTopic = "behind"
	// cacheIdle is longer than a cache needs for one segment.
	cacheIdle = 2 * time.Second
)

type catchUpRows struct{ *runner }

func (r catchUpRows) measure(ctx context.Context) error {
	return errors.Join(r.groups(ctx), r.withDefaults(ctx, rowLastPaced, catchUpRate), r.withDefaults(ctx, rowLastFull, 0))
}

func (r catchUpRows) groups(ctx context.Context) error {
	if !r.wantedAny(rowFirstGroup, rowSecondGroup, rowDiskGroup, rowCatchUpAck) {
		return nil
	}

	ours := func() (*target, error) { return r.cluster(ctx, "catch-up", nil) }
	return r.peer.beside(ctx, false, ours, func(targets []*target) (err error) {
		for _, t := range targets {
			err = errors.Join(err, r.measureOn(ctx, t))
		}
		return err
	})
}

func (r catchUpRows) measureOn(ctx context.Context, t *target) error {
	// Three durations give 3 GB by default, which is far more than the brokers' memory holds.
	load := Load{Topic: catchUpTopic, RecordBytes: 1024, Rate: int(catchUpRate) / 1024, Duration: 3 * r.o.Duration, BatchBytes: 1 << 20}
	written, err := measureOnce(ctx, r.runner, t, rowCatchUpAck, newTopic(ctx, t, catchUpTopic, partitions), func() (Produced, error) {
		return Produce(ctx, t.seeds, load, t.pids)
	})
	if err != nil {
		return err
	}
	r.putDelays(t.column, rowCatchUpAck, written.warm().Delays)

	all := func(t *target) (Consumed, error) { return Consume(ctx, t.seeds, catchUpTopic, written.Records, t.pids) }
	err = r.inPageCache(ctx, t, func() error {
		if err := r.peer.measure(ctx, r.catchUp(rowFirstGroup, all), 1, t); err != nil {
			return err
		}
		return r.peer.measure(ctx, r.catchUp(rowSecondGroup, all), 1, t)
	})
	if err != nil {
		return err
	}

	fromDisk := func(t *target) (Consumed, error) {
		if err := t.eachRecordFile(ctx, outOfPageCache); err != nil {
			return Consumed{}, err
		}
		return all(t)
	}
	err = r.peer.measure(ctx, r.catchUp(rowDiskGroup, fromDisk), 1, t)
	if errors.Is(err, errors.ErrUnsupported) {
		r.say("the row %q is left out: only Linux lets a program empty the page cache", rowDiskGroup)
		return nil
	}
	return err
}

// withDefaults measures one of the rows with nothing set. The rate of the writes is in bytes a second, or 0 for full speed.
func (r catchUpRows) withDefaults(ctx context.Context, row string, rate int) error {
	if ctx.Err() != nil || !r.wanted(row) {
		return nil
	}

	// All partitions get the same number of records, so that the newest of each are exactly the last write.
	each := 2_000_000_000 / 1024 / partitions / partitionRun * partitionRun
	if r.o.Quick {
		each = each / 4 / partitionRun * partitionRun
	}
	load := Load{
		Topic: catchUpTopic, RecordBytes: 1024, Records: each * partitions, FirstPartitions: partitions,
		Rate: rate / 1024, Duration: time.Hour, BatchBytes: 1 << 20,
	}
	w := r.catchUp(row, func(t *target) (Consumed, error) {
		return consume(ctx, t.seeds, catchUpTopic, kgo.NewOffset().AtEnd().Relative(-int64(each)), int64(load.Records), t.pids, nil)
	})

	// The budget of the log is 0 by default, which the other clusters of the bench do not have.
	const name = "defaults"
	ours := func() (*target, error) {
		return r.cluster(ctx, name, map[string]string{"store.url": r.o.distantStore(name), "wal.max.bytes": "0"})
	}
	return r.peer.beside(ctx, false, ours, func(targets []*target) error {
		for turn := range r.o.reads() {
			for _, t := range targets {
				if err := r.writeAndRead(ctx, t, load, w, turn == 0); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// writeAndRead is one turn. Our brokers get new records for each, since a read fills their caches. It changes nothing in Kafka.
func (r catchUpRows) writeAndRead(ctx context.Context, t *target, load Load, read workload, first bool) error {
	if first || t.ours != nil {
		if err := CreateTopic(ctx, t.seeds, load.Topic, partitions); err != nil {
			return err
		}
		written, err := Produce(ctx, t.seeds, load, nil)
		if err != nil {
			return err
		}
		r.say("%s: %d MB were written at %.0f MB/s", t.column, written.Bytes/1e6, written.MBps())
		if err := r.noteSmallCaches(t, written.Bytes); err != nil {
			return err
		}
	}

	return r.inPageCache(ctx, t, func() error {
		if first {
			return r.peer.measure(ctx, read, 1, t)
		}
		return r.peer.inTurns(ctx, read, 1, t)
	})
}

// noteSmallCaches explains a row that measures the store, because the volume is too full for the caches.
func (r catchUpRows) noteSmallCaches(t *target, written int64) error {
	if t.ours == nil {
		return nil
	}

	room, err := processes.Metric("thermocline_cold_disk_limit_bytes", t.serving...)
	if err == nil && room < float64(written) {
		r.say("the caches on the disk have room for only %.0f MB, so the rest comes from the store: free a fifth of the volume", room/1e6)
	}
	return err
}

// inPageCache keeps the files of the records in the page cache during reads. Some machines empty an idle
// one within a minute, so the bench decides what is in it, for both systems alike.
func (r catchUpRows) inPageCache(ctx context.Context, t *target, reads func() error) error {
	if err := errors.Join(t.awaitCacheWrites(ctx), r.writeBack(ctx)); err != nil {
		return err
	}

	var unlocks []func()
	defer func() {
		for _, unlock := range unlocks {
			unlock()
		}
	}()

	var refused error
	err := t.eachRecordFile(ctx, func(f *os.File) (err error) {
		unlock, failed := vfs.LockInPageCache(f)
		unlocks = append(unlocks, unlock)
		if failed != nil {
			refused = failed
			_, err = io.Copy(io.Discard, f)
		}
		return err
	})
	if refused != nil {
		r.say("the files were read into the page cache, and may not stay there: locking them failed (%v). See `ulimit -l`", refused)
	}

	if err != nil {
		return err
	}
	return reads()
}

// awaitCacheWrites does for our caches on the disk what writeBack does for Kafka: it lets the work end that the
// writes have left, which would else count as that of the read.
func (t *target) awaitCacheWrites(ctx context.Context) error {
	if t.ours == nil {
		return nil
	}

	for last := -1.0; ; {
		written, err := processes.Metric("thermocline_cold_disk_written_bytes_total", t.serving...)
		if err != nil || written == last {
			return err
		}

		last = written
		if !sleep.For(ctx, cacheIdle) {
			return ctx.Err()
		}
	}
}

// recordFiles lists the files from which the leaders serve a topic's older records.
func (t *target) recordFiles(ctx context.Context, topic string) (files []string, _ error) {
	if t.ours != nil {
		return diskCacheFiles(t)
	}

	leaders, _, err := partitionLeaders(ctx, t.seeds, topic)
	if err != nil {
		return nil, err
	}

	for broker, led := range leaders {
		for _, p := range led {
			segments, err := filepath.Glob(filepath.Join(t.theirs.LogDir(int(broker)-1), fmt.Sprint(topic, "-", p), "*.log"))
			if err != nil {
				return nil, err
			}
			files = append(files, segments...)
		}
	}
	return files, nil
}

func diskCacheFiles(t *target) (files []string, _ error) {
	for i := range t.seeds {
		own, err := filepath.Glob(filepath.Join(t.ours.DataDir(i), "cache", "*.cold"))
		if err != nil {
			return nil, err
		}
		files = append(files, own...)
	}
	return files, nil
}

// eachRecordFile passes over the files that a cache has evicted meanwhile.
func (t *target) eachRecordFile(ctx context.Context, do func(*os.File) error) error {
	names, err := t.recordFiles(ctx, catchUpTopic)
	if err != nil {
		return err
	}

	for _, name := range names {
		f, err := os.Open(name)
		if err == nil {
			err = errors.Join(do(f), f.Close())
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// catchUp is the workload of a row, which tells where our brokers have found the records.
func (r catchUpRows) catchUp(row string, read func(*target) (Consumed, error)) workload {
	var got Consumed
	var before, after spent

	w := workload{name: row}
	w.run = func(t *target) (err error) {
		if before, err = t.spent(); err != nil {
			return err
		}
		if got, err = read(t); err != nil {
			return err
		}
		after, err = t.spent()
		return err
	}
	w.record = func(t *target) {
		r.putTurn(t.column, row, "MB/s", got.MBps(), true)
		r.putTurn(t.column, row+rowCPU, "s/GB", got.cpuPerGB(), false)
		if t.ours != nil {
			fetched := (after.bytes - before.bytes) / 1e6
			r.putTurn(t.column, row+rowFetched, "MB", fetched, false)
			r.say("of %d MB, %.0f came from the store, and %.0f from the page cache", got.Bytes/1e6, fetched, (after.sent-before.sent)/1e6)
		}
	}
	return w
}
