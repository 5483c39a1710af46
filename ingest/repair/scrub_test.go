package repair

import (
	"hash/crc32"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"thermocline/ingest/partition"
	"thermocline/ingest/replica"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

const scrubbedShard = 1

// A scrub that is too fast takes the disk from producers. One that is too slow finds damage late.
func TestAScrubTakesTheTimeOfWhatItReads(t *testing.T) {
	for name, c := range map[string]struct {
		entries, bytesEach int
		countsAs           int
	}{
		"less than one step":       {entries: 2, bytesEach: scrubStep / 4, countsAs: scrubStep / 2},
		"several steps and a rest": {entries: 14, bytesEach: scrubStep / 4, countsAs: 3*scrubStep + scrubStep/2},
		"small entries":            {entries: 100, bytesEach: 10, countsAs: 100 * scrubLeast},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				repairer, at := idleReplica(t)
				appendEntries(t, repairer.o.Log, c.entries, c.bytesEach)

				began := time.Now()
				pace := rate.NewLimiter(scrubPerSecond, scrubPerSecond)
				pace.AllowN(began, scrubPerSecond) // Other replicas have used up the burst.

				repairer.scrub(t.Context(), at, uint64(c.entries), pace)

				want := time.Duration(c.countsAs) * time.Second / scrubPerSecond
				if took := time.Since(began); (took - want).Abs() > time.Millisecond {
					t.Errorf("expected the scrub to take %v, found %v", want, took)
				}
			})
		})
	}
}

// idleReplica waits for a leader, so it writes nothing to the repairer's log.
func idleReplica(t *testing.T) (*Repairer, *replica.Replica) {
	disk := vfs.NewMem(1)
	log, _, err := wal.Open(disk, "wal", wal.Options{})
	if err != nil {
		t.Fatal(err)
	}

	writer := wal.NewWriter(log)
	t.Cleanup(func() { _ = writer.Close() })

	core := shard.Options{
		Shard: scrubbedShard, ID: 1,
		StateMachine: partition.NewSet(partition.Options{Shard: scrubbedShard}),
		Logger:       slog.New(slog.DiscardHandler),
	}
	runner, err := shard.NewRunner(shard.Config{Core: core, Log: writer, FS: disk, Dir: "wal"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(runner.Stop)

	repairer := New(Options{Log: writer, FS: disk, Dir: "wal"})
	return repairer, &replica.Replica{Runner: runner, ID: scrubbedShard}
}

func appendEntries(t *testing.T, log *wal.Writer, count, bytesEach int) {
	payload := make([]byte, bytesEach)
	checksum := crc32.Checksum(payload, crc32.MakeTable(crc32.Castagnoli))

	var entries []wal.Entry
	for i := range uint64(count) {
		entries = append(entries, wal.Entry{Index: i + 1, Term: 1, Payload: payload, PayloadCRC: checksum})
	}

	done := make(chan error, 1)
	log.Submit(&wal.Append{Shard: scrubbedShard, Entries: entries, Done: func(err error) { done <- err }})
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}
