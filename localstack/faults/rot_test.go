package faults_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"thermocline/localstack/faults"
	"thermocline/localstack/faults/history"
	"thermocline/wal"
	"thermocline/wal/vfs"
)

// TestBitsFlippedInAllLogs kills all brokers under load and flips bits all over each one's
// log: in payloads, in headers of every kind, in the outlines. Nothing is in the store yet.
// They come back as the replicas that they were, with every acknowledged record, and
// each log is whole again.
func TestBitsFlippedInAllLogs(t *testing.T) {
	t.Parallel()
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	c, ctx := cluster(t, map[string]string{"tiering.segment.ms": "1h"})
	must(t, faults.CreateTopic(ctx, c, "rot", partitions, nil))
	r := history.NewRecorder()
	run := load(t, c, r, history.Load{Topic: "rot", Partitions: partitions, Producers: 2, ValueBytes: 200, Rate: 1000, Skip: history.NoSkip})
	must(t, progress(ctx, r, partitions, 150))
	for _, b := range c.Brokers {
		must(t, b.Kill())
	}
	intact := map[[3]uint64]int{}
	for i := range c.Brokers {
		// A copy counts once a later group says that it was synced: the last group may be a
		// torn tail, which any damage in it takes away whole.
		var group [][3]uint64
		must(t, wal.Scan(vfs.OS(c.DataDir(i)), "wal", func(r wal.ScanRecord) error {
			switch r.Kind {
			case wal.ScanEntry:
				group = append(group, entry(r))
			case wal.ScanGroup, wal.ScanClosing:
				for _, e := range group {
					intact[e]++
				}
				group = nil
			}
			return nil
		}))
	}
	for i := range c.Brokers {
		dir := filepath.Join(c.DataDir(i), "wal")
		rot(t, rng, dir, intact)
		found, err := wal.Verify(vfs.OS(dir), ".")
		if err != nil || found.Headers == 0 || len(found.Damaged) == 0 {
			t.Fatalf("broker %d: %d headers and %d entries damaged, %v", i+1, found.Headers, len(found.Damaged), err)
		}
		t.Logf("broker %d: %d headers and %d entries damaged", i+1, found.Headers, len(found.Damaged))
	}
	for i := range c.Brokers {
		must(t, c.RestartBroker(i))
	}
	must(t, faults.ReadyAll(ctx, c))
	must(t, progress(ctx, r, partitions, 20))
	must(t, run.Stop(ctx))
	logs, err := history.Read(ctx, c.Bootstrap(), "rot", all(partitions), r.Ops())
	must(t, err)
	must(t, history.Check(r.Ops(), logs))
	for i := range c.Brokers {
		must(t, faults.Until(ctx, "the log is whole", func() error {
			found, err := wal.Verify(vfs.OS(c.DataDir(i)), "wal")
			if err == nil && found.Headers+len(found.Damaged) > 0 {
				err = fmt.Errorf("broker %d: %d headers and %v", i+1, found.Headers, found.Damaged)
			}
			return err
		}))
		if _, err := os.Stat(filepath.Join(c.DataDir(i), "wal.damaged")); err == nil {
			t.Errorf("broker %d has put its log aside", i+1)
		}
	}
}

func entry(r wal.ScanRecord) [3]uint64 { return [3]uint64{uint64(r.Shard), r.Index, r.Term} }

// rot flips a bit in each file's header and outline, and in every fifth group header and
// record. It spares the last intact copy of a payload.
func rot(t *testing.T, rng *rand.Rand, dir string, intact map[[3]uint64]int) {
	flip := func(name string, off, span int64) {
		f, err := os.OpenFile(name, os.O_RDWR, 0)
		must(t, err)
		defer f.Close()
		b, at := []byte{0}, off+rng.Int64N(span)
		_, err = f.ReadAt(b, at)
		must(t, err)
		b[0] ^= 1 << rng.IntN(8)
		_, err = f.WriteAt(b, at)
		must(t, err)
	}
	var records []wal.ScanRecord
	must(t, wal.Scan(vfs.OS(dir), ".", func(r wal.ScanRecord) error {
		records = append(records, r)
		return nil
	}))
	for _, r := range records {
		switch name := filepath.Join(dir, r.File); {
		case r.Kind == wal.ScanFile:
			flip(name, 0, 64)
		case rng.IntN(5) > 0 || r.Kind == wal.ScanDamage:
		case r.Kind == wal.ScanGroup || r.Kind == wal.ScanClosing:
			flip(name, r.Offset, 48)
		case r.Kind != wal.ScanEntry || intact[entry(r)] < 2:
			flip(name, r.Offset, r.Length-int64(r.PayloadLen))
		default:
			intact[entry(r)]--
			flip(name, r.Offset, r.Length)
		}
	}
	outlines, err := filepath.Glob(filepath.Join(dir, "outline-*"))
	must(t, err)
	for _, name := range outlines {
		if at, err := os.Stat(name); err == nil && at.Size() > 0 {
			flip(name, 0, at.Size())
		}
	}
}
