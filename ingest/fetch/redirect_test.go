package fetch

import (
	"testing"
	"time"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
)

// TestRacksCostOnceForEachLook: a consumer that has a rack, and many partitions, needs the
// list of brokers once.
func TestRacksCostOnceForEachLook(t *testing.T) {
	cluster := ingesttest.NewCluster(1, "a")
	cluster.AddReader(7, "c")
	s := startServer(t, cluster, nil)
	row := s.Cluster.AddTopic("t", 50, nil)
	fill(t, s, row, 0, "new")
	w := dial(t, s.Addr)
	listed := func() int { cluster.Mu.Lock(); defer cluster.Mu.Unlock(); return cluster.Listed }
	req := fetchRequest(12, row, make([]int64, 50)...)
	req.Rack = "b"
	before := listed()
	if r := ask(w, req); len(records(r)) == 0 {
		t.Fatalf("%+v", r.Topics)
	}
	if n := listed() - before; n > 10 {
		t.Errorf("the brokers were listed %d times for one fetch", n)
	}
}

// TestWhoComesBackIsServed: a consumer that cannot go to its reader gets its records
// all the same, and is sent again later.
func TestWhoComesBackIsServed(t *testing.T) {
	var s redirects
	key, other := partition.Key{Partition: 1}, partition.Key{Partition: 2}
	now := time.Now()
	for i, step := range []struct {
		key    partition.Key
		offset int64
		to     int32
		after  time.Duration
		away   bool
	}{
		{key, 0, 7, 0, true}, {key, 0, 7, 0, true}, // one fetch looks twice
		{key, 500, 7, time.Second, true},        // back after some records
		{key, 500, 8, time.Second, true},        // its reader has gone: there is another one
		{key, 500, 8, redirectRepeat / 2, true}, // of which it has yet to hear, and
		{key, 500, 8, time.Second, false},       // which it cannot reach
		{key, 500, 8, 0, false},                 // the same fetch
		{other, 500, 8, 0, true},                // has another partition too
		{key, 600, 8, time.Second, false},       // it reads on here
		{key, 700, 8, firstStay, true},          // it may know the reader by now
		{key, 700, 8, time.Second, false},       // it does not
		{key, 800, 8, firstStay, false},         // and stays longer
		{key, 900, 8, redirectMemory, true},     // and tries again
		{key, 900, 8, 2 * redirectMemory, true}, // as one that begins anew later does
	} {
		now = now.Add(step.after)
		if got := s.allow(step.key, step.offset, step.to, now, evidence{repeat: redirectRepeat}); got != step.away {
			t.Errorf("step %d: sent away: %v", i, got)
		}
	}
	for i := range int32(2 * maxRedirects) {
		s.allow(partition.Key{Partition: i}, 0, 7, now, evidence{repeat: redirectRepeat})
	}
	if len(s.last) > maxRedirects {
		t.Errorf("%d partitions are remembered", len(s.last))
	}
	if !s.allow(partition.Key{Partition: -1}, 0, 7, now.Add(redirectMemory), evidence{repeat: redirectRepeat}) {
		t.Error("nobody is sent any more once there were many")
	}
}

// TestReadersHandPartitionsOver: a reader sends a consumer back for what has become
// another's, less often if the leader is of another mind.
func TestReadersHandPartitionsOver(t *testing.T) {
	var s redirects
	now := time.Now()
	for i, step := range []struct {
		offset int64
		to     int32
		after  time.Duration
		back   bool
	}{
		{0, 7, 0, false}, {5, 7, redirectMemory, false}, // its own
		{5, 8, time.Second, false}, {5, 8, firstStay, true}, {5, 8, 0, true}, // another reader has come
		{5, 8, time.Second, false}, {20, 8, firstStay, false}, {30, 8, redirectMemory, true}, // the leader sends it here
		{30, 8, time.Second, false}, {30, 8, redirectMemory, false}, // again, and it has got nothing since
	} {
		now = now.Add(step.after)
		if got := s.handOver(partition.Key{}, step.offset, 7, step.to, now); got != step.back {
			t.Errorf("step %d: sent back: %v", i, got)
		}
	}
}
