package bench

import (
	"context"
	"fmt"
	"os"
	"time"

	"thermocline/localstack/stores"
	"thermocline/wal/sleep"
)

// Replays of records that only the store has.
const (
	rowMinIOReplay = "cold replay from MinIO"
	rowMinIOGroups = "cold replay from MinIO, four groups: bytes from the store, times one group's"

	// minioConnections is cold.connections of three brokers by default.
	minioConnections = 3 * 32
)

type minioReplayRows struct{ *runner }

func (r minioReplayRows) measure(ctx context.Context) (err error) {
	if !r.wantedAny(rowMinIOReplay, rowMinIOGroups) {
		return nil
	}
	minio, missing := stores.Find(ctx, "minio")
	if missing != nil {
		r.say("the row %q is left out: %v", rowMinIOReplay, missing)
		return nil
	}

	t, err := storeRows(r).settledOn(ctx, minio, "minio-replay", map[string]string{coldDisk: "0"})
	if err != nil {
		return err
	}
	defer func() { err = joinClose(err, t) }()

	// The groups go first, so that the rate is not that of brokers which use their memory for the first time.
	_, together, err := r.replayBy(ctx, t, replayers)
	if err != nil {
		return err
	}

	rate, alone, err := r.replayBy(ctx, t, 1)
	if err != nil {
		return err
	}
	r.put(Ours, rowMinIOReplay, "MB/s", rate, true)

	raw, err := rawGets(ctx, t.ours.StoreURL(), minioConnections, min(r.o.Duration, 3*time.Second))
	if err != nil {
		return err
	}
	r.put(Floor, rowMinIOReplay, "MB/s", raw/1e6, true)
	r.put(Ours, rowMinIOGroups, "times", together/alone, false)
	return nil
}

// replayBy has some groups read all of a new topic at the same time. It returns their MB/s, and how
// many bytes have come from the store for each byte of the topic.
func (r minioReplayRows) replayBy(ctx context.Context, t *target, groups int) (rate, fetched float64, _ error) {
	topic := fmt.Sprint("groups-", groups)
	written, err := r.writeCold(ctx, t, topic)
	if err != nil {
		return 0, 0, err
	}

	before, err := t.spent()
	if err != nil {
		return 0, 0, err
	}
	start := time.Now()
	read, err := sideBySide(groups, func(int) (int64, error) {
		c, err := Consume(ctx, t.seeds, topic, written.Records, nil)
		return c.Bytes, err
	})
	if err != nil {
		return 0, 0, err
	}
	rate = float64(read) / 1e6 / time.Since(start).Seconds()

	after, err := t.spent()
	if err != nil {
		return 0, 0, err
	}
	fetched = after.bytes - before.bytes
	r.say("%d groups read %d MB each at %.0f MB/s together, and the brokers fetched %.0f MB", groups, written.Bytes/1e6, rate, fetched/1e6)
	return rate, fetched / float64(written.Bytes), nil
}

// writeCold fills a topic, and leaves its records in the store alone.
func (r minioReplayRows) writeCold(ctx context.Context, t *target, topic string) (Produced, error) {
	if err := CreateTopic(ctx, t.seeds, topic, partitions); err != nil {
		return Produced{}, err
	}
	written, err := Produce(ctx, t.seeds, Load{Topic: topic, RecordBytes: 1024, Duration: r.o.Duration, BatchBytes: 1 << 20}, t.pids)
	if err != nil {
		return Produced{}, err
	}
	if err := Roll(ctx, t.seeds, topic); err != nil {
		return Produced{}, err
	}
	return written, emptyDiskCaches(ctx, t)
}

// emptyDiskCaches removes what brokers have kept of their uploads, also what they are still writing.
func emptyDiskCaches(ctx context.Context, t *target) error {
	for sleep.For(ctx, time.Second) {
		files, err := diskCacheFiles(t)
		if err != nil || len(files) == 0 {
			return err
		}

		for _, file := range files {
			if err := os.RemoveAll(file); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}
