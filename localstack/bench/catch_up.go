package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
)

// Consumers that are behind. The records come at a rate that leaves the disk time for a cache.
const (
	rowFirstGroup  = "catch up after 50 MB/s, first group"
	rowSecondGroup = "catch up after 50 MB/s, second group"
	rowDiskGroup   = "catch up after 50 MB/s, from the disk"
	rowCatchUpAck  = "catch up after 50 MB/s, ack p99 of the writes"
	// rowCPU follows the name of a group's row.
	rowCPU = ", broker CPU"

	catchUpRate = 50e6
)

type catchUpRows struct{ *runner }

func (r catchUpRows) measure(ctx context.Context) error {
	if !r.wantedAny(rowFirstGroup, rowSecondGroup, rowDiskGroup, rowCatchUpAck) {
		return nil
	}

	ours, err := r.cluster(ctx, "catch-up", nil)
	if err != nil {
		return err
	}
	err = joinClose(r.measureOn(ctx, ours), ours)
	if err != nil || r.o.Peer != "kafka" {
		return err
	}

	theirs, err := r.kafka(ctx, false)
	if err != nil {
		return err
	}
	return joinClose(r.measureOn(ctx, theirs), theirs)
}

func (r catchUpRows) measureOn(ctx context.Context, t *target) error {
	const topic = "behind"
	if err := errors.Join(r.settled(ctx, t.seeds), CreateTopic(ctx, t.seeds, topic, partitions)); err != nil {
		return err
	}

	// Three durations give 3 GB by default, which is far more than the brokers' memory holds.
	load := Load{Topic: topic, RecordBytes: 1024, Rate: int(catchUpRate) / 1024, Duration: 3 * r.o.Duration, BatchBytes: 1 << 20}
	written, err := Produce(ctx, t.seeds, load, t.pids)
	if err != nil {
		return err
	}
	r.putDelays(t.column, rowCatchUpAck, written.Delays[len(written.Delays)/3:]) // Java compiles during the first third.

	// Some machines empty an idle page cache within a minute. So the bench decides what is in it, for both alike.
	files, err := t.recordFiles(ctx, topic)
	if err != nil {
		return err
	}
	if err := errors.Join(r.writeBack(ctx), r.fromPageCache(ctx, t, files, topic, written.Records)); err != nil {
		return err
	}

	if err := eachFile(files, outOfPageCache); errors.Is(err, errors.ErrUnsupported) {
		r.say("the row %q is left out: only Linux lets a program empty the page cache", rowDiskGroup)
		return nil
	} else if err != nil {
		return err
	}
	return r.catchUp(ctx, t, rowDiskGroup, topic, written.Records)
}

// fromPageCache has two groups read, one after the other, while the page cache has the files.
func (r catchUpRows) fromPageCache(ctx context.Context, t *target, files []string, topic string, records int64) error {
	var unlocks []func()
	defer func() {
		for _, unlock := range unlocks {
			unlock()
		}
	}()

	var refused error
	err := eachFile(files, func(f *os.File) (err error) {
		unlock, failed := lockInPageCache(f)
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

	for _, row := range []string{rowFirstGroup, rowSecondGroup} {
		if err == nil {
			err = r.catchUp(ctx, t, row, topic, records)
		}
	}
	return err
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

// eachFile passes over the files that a cache has evicted meanwhile.
func eachFile(names []string, do func(*os.File) error) error {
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

func (r catchUpRows) catchUp(ctx context.Context, t *target, row, topic string, records int64) error {
	before, err := t.spent()
	if err != nil {
		return err
	}
	read, err := Consume(ctx, t.seeds, topic, records, t.pids)
	if err != nil {
		return err
	}
	after, err := t.spent()
	if err != nil {
		return err
	}

	r.put(t.column, row, "MB/s", read.MBps(), true)
	r.put(t.column, row+rowCPU, "s/GB", read.cpuPerGB(), false)
	if t.ours != nil {
		r.say("of %d MB, %.0f came from the store, and %.0f from the page cache", read.Bytes/1e6, (after.bytes-before.bytes)/1e6, (after.sent-before.sent)/1e6)
	}
	return nil
}
