package main

import (
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/restore"
)

func TestTheDrillReadsMorePartitionsThanOneFetchTakes(t *testing.T) {
	t.Parallel()
	c := newWideCluster(t, func(wanted kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) {
		p.RecordBatches = batchAt(wanted.FetchOffset, 0)
	})

	// Only the last one has a record.
	partitions := append(make([]restore.Returning, drillTogether), restore.Returning{Topic: "wide", End: 1})

	var report drilled
	if left := report.readRecords(t.Context(), io.Discard, c.client, partitions); len(left) > 0 || report.Records != 1 {
		t.Errorf("expected 1 record, found %d and %d failures", report.Records, len(left))
	}
}

// The longer topic's batches must not pass for those of the other's partition of the same number.
func TestTheDrillTellsTheTopicsOfOneFetchApart(t *testing.T) {
	t.Parallel()
	_, _, address := controlled(t)
	client := clientOf(t, address)

	if _, err := kadm.NewClient(client).CreateTopics(t.Context(), 1, 1, nil, "short", "long"); err != nil {
		t.Fatal(err)
	}
	for _, topic := range []string{"short", "long", "long"} {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: topic}).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}

	short, long := &unread{Returning: restore.Returning{Topic: "short", End: 1}}, &unread{Returning: restore.Returning{Topic: "long", End: 2}}
	reader := &drillReader{fetcher: newLeaderFetcher(client)}
	turns := reader.fetchTogether(t.Context(), []*unread{short, long})

	for _, u := range []*unread{short, long} {
		if next, err := reader.count(turns[u], 0); next != u.End {
			t.Errorf("%s: expected batches up to offset %d, found %d and the error %v", u.Topic, u.End, next, err)
		}
	}
}

func TestTheDrillBlamesAllPartitionsOfAFetchThatFails(t *testing.T) {
	t.Parallel()
	c, _, address := controlled(t)
	c.ControlKey(int16(kmsg.Fetch), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		return r.ResponseKind(), nil, true
	})

	reader := &drillReader{fetcher: newLeaderFetcher(clientOf(t, address))}
	reader.failed.Store(true) // It has no patience left.
	reader.storeHangs.Store(true)

	partitions := []*unread{{Returning: restore.Returning{Topic: "seeded", End: 1}}, {Returning: restore.Returning{Topic: "seeded", Partition: 1, End: 1}}}
	reader.readAll(t.Context(), partitions, false)
	for _, u := range partitions {
		if u.why == nil || u.Start != 0 {
			t.Errorf("partition %d: expected a failure at offset 0, found %v at %d", u.Partition, u.why, u.Start)
		}
	}
}
