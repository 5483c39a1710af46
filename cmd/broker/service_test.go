package broker

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/ingest/replica"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal"
	"thermocline/wal/vfs"
)

// failingDisk is a real directory whose log cannot be written while err is set;
// full makes it say that nothing is free.
type failingDisk struct {
	*vfs.Faulty
	err atomic.Pointer[error]
}

func newFailingDisk(dir string) *failingDisk {
	d := &failingDisk{Faulty: vfs.NewFaulty(vfs.OS(dir), nil)}
	d.SetJudge(func(op vfs.Op) error {
		if err := d.err.Load(); err != nil && op.Kind.Changes() {
			return *err
		}
		return nil
	})
	return d
}

func (d *failingDisk) Space(dir string) (total, free uint64, err error) {
	total, free, err = d.Faulty.Space(dir)
	if why := d.err.Load(); why != nil && errors.Is(*why, syscall.ENOSPC) {
		free = 0
	}
	return total, free, err
}

// A broker whose log has failed says so, comes back by itself once the disk is
// well, and has what it acknowledged.
func TestServiceOutlivesItsLog(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		err  error
		says string
	}{
		{"sick disk", syscall.EIO, "the broker reopens in "},
		{"no file descriptors", syscall.EMFILE, "the broker reopens in 2s"}, // so its first try has failed too
		{"full disk", syscall.ENOSPC, "the broker reopens once 4MiB are free"},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			objects := memory.New(memory.Options{})
			cfg := brokerConfig(t, 1, 1)
			cfg.Listeners = "PLAINTEXT://" + freePort(t)
			disk := newFailingDisk(cfg.DataDir)
			var log lockedBuffer
			s, err := Serve(ctx, Options{
				Config: cfg, Metadata: metadatamemory.New(), Uploads: object.NewCounted(objects), Cold: object.NewCounted(objects),
				Logger: slog.New(slog.NewTextHandler(&log, nil)), disk: disk,
			})
			if err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := s.Close(); err != nil {
					t.Error(err)
				}
			}()
			until(t, s.Ready)
			cl, err := kgo.NewClient(kgo.SeedBrokers(s.KafkaAddr()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"), kgo.ConsumeTopics("t"))
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			if err := cl.ProduceSync(ctx, kgo.StringRecord("before")).FirstErr(); err != nil {
				t.Fatal(err)
			}
			disk.err.Store(&c.err)
			after := make(chan error, 1)
			go func() { after <- cl.ProduceSync(ctx, kgo.StringRecord("after")).FirstErr() }()
			until(t, func() error {
				if why := s.Ready(); why == nil || !strings.Contains(why.Error(), c.says) || !errors.Is(why, c.err) {
					return errors.Join(errors.New("not told why, and what comes next"), why)
				}
				if st := s.Status(); !strings.Contains(st.Ready, c.says) {
					return errors.New("/status: " + st.Ready)
				}
				return nil
			})
			disk.err.Store(nil)
			until(t, s.Ready)
			if err := <-after; err != nil {
				t.Errorf("a record that was sent while the log was away: %v", err)
			}
			var got []string
			for len(got) < 2 && ctx.Err() == nil {
				cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
			}
			if strings.Join(got, " ") != "before after" {
				t.Errorf("expected both records once, found %q", got)
			}
			for _, line := range []string{"the write-ahead log has failed", "before reopening the write-ahead log", "reopening the write-ahead log after a failure", "back in service"} {
				if !strings.Contains(log.String(), line) {
					t.Errorf("the log has no line %q", line)
				}
			}
		})
	}
}

// A broker whose log has failed still notices that its node id was taken.
func TestRegistrationIsWatchedAfterAFailedLog(t *testing.T) {
	store, mem := metadatamemory.New(), vfs.NewMem(1)
	log, _, err := wal.Open(mem, "wal", wal.Options{MaxBytes: 64 << 20, FileBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	registration, err := metadata.Register(t.Context(), store, metadata.RegisterOptions{Broker: metadata.Broker{ID: 1, Replica: 7}, WaitPrevious: time.Nanosecond})
	if err != nil {
		t.Fatal(err)
	}
	b := &Broker{ctx: t.Context(), writer: diskLog{Writer: wal.NewWriter(log)}, registration: registration, replicas: replica.New(replica.Options{}), failed: make(chan error, 1)}
	defer b.writer.Close() // it has failed
	go b.watchParts()
	mem.SetCapacity(0)
	b.writer.Submit(&wal.Append{Shard: 1, Entries: []wal.Entry{{Index: 1, Term: 1, Descriptor: []byte("x")}}, Done: func(error) {}})
	<-b.writer.Failed()
	_, err = store.Commit(t.Context(), metadata.Txn{Writes: []metadata.Write{{Key: "live/0000000001", Value: []byte(`{"v":1,"replica":"8","epoch":9}`)}}})
	if err != nil {
		t.Fatal(err)
	}
	store.Expire(registration.Lease())
	select {
	case err := <-b.Failed():
		if !errors.Is(err, metadata.ErrExists) {
			t.Errorf("expected the end of the registration, found %v", err)
		}
	case <-time.After(time.Minute):
		t.Error("the node id is taken, and the broker goes on")
	}
}
