package broker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/datadir"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/wal"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

// ward is a cluster whose disks are harmed, and the records of its one partition.
type ward struct {
	*testing.T
	ctx     context.Context
	brokers []*Broker
	values  []string
}

// newWard starts brokers that keep records in their logs.
func newWard(t *testing.T, n int, settings ...string) *ward {
	return newWardOn(t, metadatamemory.New(), n, settings...)
}

func newWardOn(t *testing.T, store metadata.Store, n int, settings ...string) *ward {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	t.Cleanup(cancel)
	settings = append([]string{"tiering.segment.ms", "1h", "num.partitions", "1", "group.initial.rebalance.delay.ms", "0"}, settings...)
	w := &ward{T: t, ctx: ctx, brokers: startBrokersOn(t, store, n, settings...)}
	w.write(3)
	return w
}

func (w *ward) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *ward) client(more ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(more, kgo.SeedBrokers(w.brokers[0].KafkaAddr()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.MetadataMinAge(100*time.Millisecond))...)
	w.must(err)
	return cl
}

// write adds records, each an entry of its own.
func (w *ward) write(n int) {
	w.Helper()
	cl := w.client()
	defer cl.Close()
	for range n {
		w.values = append(w.values, fmt.Sprintf("<the record number %d>", len(w.values)))
		w.must(cl.ProduceSync(w.ctx, kgo.StringRecord(w.values[len(w.values)-1])).FirstErr())
	}
}

// read demands all records, in order.
func (w *ward) read(more ...kgo.Opt) {
	w.Helper()
	cl := w.client(append(more, kgo.ConsumeTopics("t"), kgo.FetchMaxWait(100*time.Millisecond))...)
	defer cl.Close()
	var got []string
	for len(got) < len(w.values) && w.ctx.Err() == nil {
		cl.PollFetches(w.ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if !slices.Equal(got, w.values) {
		w.Fatalf("read %q, wrote %q", got, w.values)
	}
}

// stop closes brokers, all at once.
func (w *ward) stop(which ...int) {
	var all sync.WaitGroup
	for _, i := range which {
		all.Go(func() {
			if err := w.brokers[i].Close(); err != nil {
				w.Error(err)
			}
		})
	}
	all.Wait()
}

// start starts a broker again, as the replica that it was; a nil disk is its own.
func (w *ward) start(i int, disk vfs.FS) {
	w.Helper()
	was := w.brokers[i]
	b, err := Start(w.ctx, Options{Config: was.cfg, Metadata: was.store, Uploads: was.uploads.Store, Cold: was.cold, Logger: slog.New(slog.DiscardHandler), disk: disk})
	w.must(err)
	if w.brokers[i] = b; b.replica != was.replica {
		w.Fatalf("broker %d has given its log up", b.id)
	}
}

// harm flips a bit wherever text stands in a broker's files, skip bytes into it.
func (w *ward) harm(i int, pattern, text string, skip int) {
	w.Helper()
	until(w.T, func() error {
		missed := fmt.Errorf("no %s of broker %d has %q", pattern, i+1, text)
		names, _ := filepath.Glob(filepath.Join(w.brokers[i].cfg.DataDir, walDir, pattern))
		for _, name := range names {
			raw, _ := os.ReadFile(name)
			if at := bytes.LastIndex(raw, []byte(text)); at >= 0 {
				if f, err := os.OpenFile(name, os.O_WRONLY, 0); err == nil {
					_, err = f.WriteAt([]byte{raw[at+skip] ^ 4}, int64(at+skip))
					missed = errors.Join(err, f.Close())
				}
			}
		}
		return missed
	})
}

// whole waits until no broker's files lack anything, and tries the partition.
func (w *ward) whole() {
	w.Helper()
	for _, b := range w.brokers {
		until(w.T, func() error {
			log, err := wal.Verify(b.dir.FS(), walDir)
			for _, s := range log.Shards {
				_, _, damage := shard.VerifySnapshot(b.dir.FS(), walDir, s.Snapshot.File)
				err = errors.Join(err, damage)
			}
			if len(log.Damaged) > 0 {
				err = fmt.Errorf("broker %d: %v; %v", b.id, log.Damaged, b.observed.Remarks())
			}
			return errors.Join(err, b.Ready())
		})
	}
	w.write(1)
	w.read()
}

// TestDamageWhileServing: the scrubber finds what nobody reads, in logs and snapshots.
func TestDamageWhileServing(t *testing.T) {
	w := newWard(t, 3)
	for i, b := range w.brokers {
		w.harm(i, "wal-*", w.values[i], 1)
		w.harm(i, "*.snap", "TCSN", 20)
		b.work.Go(func() { b.writer.repairer.Scrub(b.ctx, 50*time.Millisecond) })
	}
	w.whole()
}

// TestDamagedSnapshots: two of three have lost every snapshot, and then all three have. And
// one entry is damaged in every log, in another place each.
func TestDamagedSnapshots(t *testing.T) {
	w := newWard(t, 3, "restore.age.ms", "1s")
	for round, victims := range [][]int{{0, 1}, {0, 1, 2}} {
		for i := range w.brokers {
			w.harm(i, "wal-*", w.values[round], i)
		}
		until(t, func() error {
			for _, r := range w.brokers[0].replicas.All() {
				if p, _ := w.brokers[0].view.SnapshotPointer(r.ID); len(victims) == 3 && p.Index < r.State().Status().Index {
					for _, b := range w.brokers {
						b.archiver.Ask(r.ID, r.State().Status().Index)
					}
					return fmt.Errorf("the store has shard %d at %d", r.ID, p.Index)
				}
			}
			return nil
		})
		if len(victims) == 3 { // as by a power cut: no later snapshot than the store's
			for _, b := range w.brokers {
				b.replicas.Fail(shard.ErrStopped)
			}
		}
		w.stop(0, 1, 2)
		for _, i := range victims {
			w.harm(i, "*.snap", "TCSN", 20)
			w.harm(i, ownerFile, "\n", -3)
		}
		for i := range w.brokers {
			w.start(i, nil)
		}
		w.whole()
	}
}

// TestDamagedEntryThatOthersHaveTrimmed: its records are in the store, so a later state
// does as well.
func TestDamagedEntryThatOthersHaveTrimmed(t *testing.T) {
	w := newWard(t, 3, "tiering.segment.ms", "100ms")
	var of metadata.ShardID
	until(t, func() error {
		for _, r := range w.brokers[0].replicas.All() {
			if len(r.State().Manifest().Segments) > 0 {
				of = r.ID
				return nil
			}
		}
		return errors.New("no segment yet")
	})
	victim := slices.IndexFunc(w.brokers, func(b *Broker) bool { return b.id != b.view.Cluster().Shard(of).Home })
	w.harm(victim, "wal-*", w.values[0], 1)
	for i, b := range w.brokers {
		r, _ := b.replicas.Get(of)
		until(t, func() error {
			if len(r.State().Manifest().Segments) == 0 {
				return errors.New("the segment is not known everywhere")
			}
			return nil
		})
		if i != victim {
			pinned, err := r.Snapshots.Pin(w.ctx)
			w.must(err)
			pinned.Release()
		}
	}
	w.stop(0, 1, 2) // a start forgets what is trimmed
	for i := range w.brokers {
		w.start(i, nil)
	}
	w.whole()
	if n := w.brokers[victim].writer.Stats().Mended; n != 0 {
		t.Errorf("%d entries were mended, which nobody should have had", n)
	}
}

// TestDamageWithoutACopy: what nobody has is named and waited for, never passed over.
func TestDamageWithoutACopy(t *testing.T) {
	w := newWard(t, 1)
	w.stop(0)
	w.harm(0, "wal-*", w.values[1], -1)
	w.start(0, nil)
	until(t, func() error {
		said := fmt.Sprint(w.brokers[0].Ready(), w.brokers[0].observed.Remarks())
		for _, want := range []string{"damaged in the log: shard", "index", "at offset", "no other replica"} {
			if !strings.Contains(said, want) {
				return fmt.Errorf("expected %q in %s", want, said)
			}
		}
		return nil
	})
	w.harm(0, "wal-*", w.values[1], -1) // the disk has thought again
	w.whole()
}

// crowdedDisk says that next to nothing is free, while full is set.
type crowdedDisk struct {
	vfs.FS
	full atomic.Bool
}

func (d *crowdedDisk) Space(dir string) (total, free uint64, err error) {
	if total, free, err = d.FS.Space(dir); d.full.Load() {
		free = uint64(datadir.Headroom(total)) - 1
	}
	return total, free, err
}

// TestFullDisks: with one full disk the others go on. With all, writes are refused
// retriably, a group still reads, and room is all that it takes.
func TestFullDisks(t *testing.T) {
	w := newWard(t, 3)
	w.stop(0, 1, 2)
	disks := make([]crowdedDisk, len(w.brokers))
	for i, b := range w.brokers {
		disks[i].FS = vfs.OS(b.cfg.DataDir)
		w.start(i, &disks[i])
	}
	w.whole()
	for i, b := range w.brokers {
		disks[i].full.Store(true)
		until(t, func() error {
			if !strings.Contains(fmt.Sprint(b.observed.Remarks()), "is full") || i == 0 && len(b.replicas.Led()) > 0 {
				return fmt.Errorf("broker %d leads %d shards, and remarks %v", b.id, len(b.replicas.Led()), b.observed.Remarks())
			}
			return nil
		})
		if i == 0 {
			w.write(1)
		}
	}
	once := w.client(kgo.DisableIdempotentWrite(), kgo.RecordRetries(1))
	defer once.Close()
	until(t, func() error {
		err := once.ProduceSync(w.ctx, kgo.StringRecord("late")).FirstErr()
		if err == nil { // the leader hears of it with its next tick
			w.values = append(w.values, "late")
		}
		if !errors.Is(err, kerr.NotEnoughReplicas) {
			return fmt.Errorf("a write to full disks: %v", err)
		}
		return nil
	})
	w.read(kgo.ConsumerGroup("g"))
	for i := range disks {
		disks[i].full.Store(false)
	}
	w.whole()
}
