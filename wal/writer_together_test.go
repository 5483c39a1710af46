package wal

import (
	"slices"
	"testing"

	"thermocline/wal/vfs"
)

func TestTheAppendsOfOneSyncAreCompletedTogether(t *testing.T) {
	w := newWriter(t, vfs.NewMem(1), Options{})

	var events []string // The writer's goroutine has them until it is closed.
	w.CompleteWithin(func(complete func()) {
		events = append(events, "begin")
		complete()
		events = append(events, "end")
	})

	// The first append is alone. Those that its completion queues share the next sync.
	queued := make(chan struct{})
	w.Submit(&Append{Shard: 1, Entries: []Entry{entry(1, 1, "x")}, Done: func(error) {
		defer close(queued)

		events = append(events, "alone")
		for shard := ShardID(2); shard <= 4; shard++ {
			w.Enqueue(&Append{Shard: shard, Entries: []Entry{entry(1, 1, "x")}, Done: func(err error) {
				if err != nil {
					t.Error(err)
				}
				events = append(events, "shared")
			}})
		}
	}})

	<-queued
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}

	if want := []string{"alone", "begin", "shared", "shared", "shared", "end"}; !slices.Equal(events, want) {
		t.Errorf("expected %v, found %v", want, events)
	}
}
