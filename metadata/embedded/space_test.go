package embedded_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/embedded"
	"thermocline/metadata/etcd"
)

// One row that is written again and again fills the database with its history. Where
// that closes it, it opens again by itself; leases are given again too.
func TestAFullDatabaseGetsRoomAgain(t *testing.T) {
	t.Run("one member", func(t *testing.T) {
		fill(bounded(t), t, embedded.Config{DataDir: t.TempDir()})
	})
	t.Run("three members", func(t *testing.T) {
		c := newTrio(t)
		fill(bounded(t), t, c.member(0), c.member(1), c.member(2))
	})
}

func fill(ctx context.Context, t *testing.T, members ...embedded.Config) {
	var all []*embedded.Server
	for _, c := range members {
		c.QuotaBytes = 8 << 20
		all = append(all, start(ctx, t, c))
		defer closeServer(t, all[len(all)-1])
	}
	for _, s := range all {
		if err := s.WaitReady(ctx); err != nil {
			t.Fatal(err)
		}
	}
	s := all[0]
	store := etcd.New(s.Client(), etcd.Config{})
	defer store.Close()
	value := make([]byte, 300<<10)
	write := func() error {
		_, err := store.Commit(ctx, metadata.Txn{Writes: []metadata.Write{{Key: "topics/t", Value: value}}})
		return err
	}
	var err error
	for !errors.Is(err, metadata.ErrFull) { // members that elect, or a busy disk, are errors too
		if err = write(); ctx.Err() != nil {
			t.Fatalf("a full database: expected ErrFull, found %v", err)
		}
	}
	if !errors.Is(err, metadata.ErrUnavailable) {
		t.Fatalf("a full database: expected ErrUnavailable too, found %v", err)
	}
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for err != nil {
		select {
		case <-tick.C:
			err = write()
		case <-ctx.Done():
			t.Fatalf("it stays closed: %v", err)
		}
	}
	lease, err := store.Lease(ctx, 6*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if err := lease.Release(ctx); err != nil {
		t.Error(err)
	}
	for _, s := range all {
		if used, bound := s.Space(); used >= bound || bound != 8<<20 {
			t.Errorf("%d of %d bytes are used", used, bound)
		}
	}
}
