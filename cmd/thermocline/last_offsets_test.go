package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/partition"
	"thermocline/ingest/replay"
	"thermocline/ingest/restore"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

const widePartitions = 600

var restoredEpoch = int32(shard.FirstTerm(1))

// wideCluster has two brokers and the topic "wide", with three records in each partition. It counts requests.
type wideCluster struct {
	client    *kgo.Client
	bootstrap string

	lookUps, fetches, fetchedPartitions atomic.Int64
	// epoch is that of all partitions. At first it is that of a restored cluster.
	epoch atomic.Int32
	// endsAtThree tells that serve has no more than the three records, so a long poll beyond them waits.
	endsAtThree atomic.Bool
	// nextLookUp is the response to the next look-up of a topic, if it is set.
	nextLookUp atomic.Pointer[kmsg.MetadataResponse]
}

// newWideCluster has serve fill in the partitions of every fetch response, unless it is nil.
func newWideCluster(t *testing.T, serve func(kmsg.FetchRequestTopicPartition, *kmsg.FetchResponseTopicPartition)) *wideCluster {
	fake, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.SeedTopics(widePartitions, "wide"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(fake.Close)

	c := &wideCluster{bootstrap: fake.ListenAddrs()[0]}
	c.epoch.Store(restoredEpoch)
	c.fill(t)
	c.client = c.connect(t)

	fake.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		switch req := req.(type) {
		case *kmsg.MetadataRequest:
			c.lookUps.Add(int64(len(req.Topics)))
			if len(req.Topics) > 0 && c.nextLookUp.Load() != nil {
				return c.nextLookUp.Swap(nil), nil, true
			}
		case *kmsg.ListOffsetsRequest:
			return c.listOffsets(req), nil, true
		case *kmsg.FetchRequest:
			c.fetches.Add(1)
			for _, topic := range req.Topics {
				c.fetchedPartitions.Add(int64(len(topic.Partitions)))
			}
			if c.endsAtThree.Load() && waitsForRecords(req) {
				fake.SleepControl(func() { <-t.Context().Done() })
			}
			if serve != nil && len(req.Topics) > 0 {
				return respondToFetch(req, serve), nil, true
			}
		}
		return nil, nil, false
	})
	return c
}

// waitsForRecords tells a long poll at the log's end. A consumer would repeat it without a pause if it got a response at once.
func waitsForRecords(req *kmsg.FetchRequest) bool {
	for _, topic := range req.Topics {
		for _, p := range topic.Partitions {
			if p.FetchOffset != 3 {
				return false
			}
		}
	}
	return len(req.Topics) > 0 && req.MaxWaitMillis > 0
}

func (c *wideCluster) listOffsets(req *kmsg.ListOffsetsRequest) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
	for _, topic := range req.Topics {
		listed := kmsg.ListOffsetsResponseTopic{Topic: topic.Topic}
		for _, p := range topic.Partitions {
			found := kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, LeaderEpoch: -1}
			if latest := p.Timestamp == -1; latest {
				found.Offset, found.LeaderEpoch = 3, c.epoch.Load()
			}
			listed.Partitions = append(listed.Partitions, found)
		}
		resp.Topics = append(resp.Topics, listed)
	}
	return resp
}

func (c *wideCluster) connect(t *testing.T) *kgo.Client {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.bootstrap), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

func (c *wideCluster) fill(t *testing.T) {
	producer := c.connect(t)
	defer producer.Close()

	var records []*kgo.Record
	for i := range int32(3 * widePartitions) {
		records = append(records, &kgo.Record{Topic: "wide", Partition: i % widePartitions})
	}
	if err := producer.ProduceSync(t.Context(), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

func respondToFetch(req *kmsg.FetchRequest, serve func(kmsg.FetchRequestTopicPartition, *kmsg.FetchResponseTopicPartition)) kmsg.Response {
	topic := kmsg.FetchResponseTopic{Topic: "wide", TopicID: req.Topics[0].TopicID}
	empty := true
	for _, wanted := range req.Topics[0].Partitions {
		if empty { // A response's first batch may have any size (KIP-74).
			wanted.PartitionMaxBytes = req.MaxBytes
		}

		p := kmsg.NewFetchResponseTopicPartition()
		p.Partition = wanted.Partition
		serve(wanted, &p)
		empty = empty && len(p.RecordBatches) == 0
		topic.Partitions = append(topic.Partitions, p)
	}

	resp := req.ResponseKind().(*kmsg.FetchResponse)
	resp.Topics = append(resp.Topics, topic)
	return resp
}

func batchAt(offset int64, valueBytes int) []byte {
	b := batch.NewBuilder(batch.BuilderOptions{}).Add(1, nil, make([]byte, valueBytes)).Build()
	b.Stamp(offset, restoredEpoch)
	return b
}

func TestLastOffsetsTakeFewRequests(t *testing.T) {
	c := newWideCluster(t, func(wanted kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) {
		if p.HighWatermark = 3; wanted.FetchOffset < 3 {
			p.RecordBatches = batchAt(wanted.FetchOffset, 0)
		}
	})
	c.endsAtThree.Store(true)

	for _, test := range []struct {
		command, prints     string
		fetches, partitions int64
	}{
		{"topic trim wide --dry-run --before -1 -p 7", "would delete 2 offsets", 1, 1},
		{"topic trim wide --dry-run --before -3", "would delete 0 offsets", 0, 0},
		{"topic trim wide --dry-run --before -1", "would delete 1200 offsets", 4, widePartitions},
		{"consume wide --from -1 -e -p 7 -f %p/%o", "7/2", 5, 3},
	} {
		out := mustCLI(t, "", append(strings.Fields(test.command), "-b", c.bootstrap)...)
		if !strings.Contains(out, test.prints) {
			t.Errorf("%s: expected %q, found %q", test.command, test.prints, out)
		}

		lookUps, fetches, partitions := c.lookUps.Swap(0), c.fetches.Swap(0), c.fetchedPartitions.Swap(0)
		if lookUps > 8 || fetches > test.fetches || partitions > test.partitions {
			t.Errorf("%s: expected at most 8 look-ups and %d fetches of %d partitions, found %d, and %d of %d",
				test.command, test.fetches, test.partitions, lookUps, fetches, partitions)
		}
	}
}

// Every third partition has skipped only a few offsets, the others have batches that do not fit into
// a first probe, and one leader refuses a fetch.
func TestSkipsAreFoundAmongManyPartitions(t *testing.T) {
	skipped := partition.Skip{From: 100, To: 150, LeaderEpoch: restoredEpoch}
	var refused atomic.Bool
	c := newWideCluster(t, func(wanted kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) {
		switch {
		case p.Partition == 299 && !refused.Swap(true):
			p.ErrorCode = kerr.NotLeaderForPartition.Code
		case p.Partition%3 == 0 && wanted.FetchOffset >= skipped.From:
			for _, b := range skipped.Batches() {
				p.RecordBatches = append(p.RecordBatches, b...)
			}
		case p.Partition%3 == 0:
			p.RecordBatches = batchAt(wanted.FetchOffset, 0)
		case wanted.PartitionMaxBytes > 2*firstProbeBytes:
			p.RecordBatches = batchAt(wanted.FetchOffset, firstProbeBytes)
		}
	})

	ends := kadm.ListedOffsets{"wide": {}}
	for id := range int32(widePartitions) {
		ends["wide"][id] = kadm.ListedOffset{Offset: skipped.To + 2, LeaderEpoch: restoredEpoch}
	}
	first, err := lastOffsetsOf(t.Context(), c.client, "wide", 10, nil, ends)
	if err != nil {
		t.Fatal(err)
	}

	for id := range int32(widePartitions) {
		want := skipped.To - 8
		if id%3 == 0 {
			want = skipped.From - 8
		}
		if first[id] != want {
			t.Fatalf("partition %d: expected offset %d, found %d", id, want, first[id])
		}
	}
	if lookUps, fetches := c.lookUps.Load(), c.fetches.Load(); lookUps != 2 || fetches > 14 {
		t.Errorf("expected 2 look-ups and at most 14 fetches, found %d and %d", lookUps, fetches)
	}
}

func TestATrimByOneWhoMayNotRead(t *testing.T) {
	c := newWideCluster(t, func(_ kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) {
		p.ErrorCode = kerr.TopicAuthorizationFailed.Code
	})
	trim := []string{"topic", "trim", "wide", "--dry-run", "--before", "-1", "-b", c.bootstrap}

	if _, err := execute(t, "", trim...); err == nil || !strings.Contains(err.Error(), "needs Read") || !strings.Contains(err.Error(), "offset:N") {
		t.Errorf("after a restore: expected a refusal, found %v", err)
	}

	c.epoch.Store(restoredEpoch - 1)
	c.fetches.Store(0)
	if out := mustCLI(t, "", trim...); !strings.Contains(out, "would delete 1200 offsets") || c.fetches.Load() > 0 {
		t.Errorf("without a restore: found %q after %d fetches", out, c.fetches.Load())
	}
}

func TestARestoreByOneWhoMayNotRead(t *testing.T) {
	c := newWideCluster(t, func(_ kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) {
		p.ErrorCode = kerr.TopicAuthorizationFailed.Code
	})

	_, _, err := emptyTopic(t.Context(), c.client, &replay.Topic{Name: "wide"}, widePartitions, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "needs Read") || strings.Contains(err.Error(), "offset:N") {
		t.Errorf("expected a refusal that names Read and no offset, found %v", err)
	}
}

// Only partition 0 has its records on the broker, and the store is down.
func TestPartitionsThatCannotBeProbed(t *testing.T) {
	c := newWideCluster(t, func(wanted kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) {
		switch p.Partition {
		case 0:
			p.HighWatermark, p.RecordBatches = 3, batchAt(wanted.FetchOffset, 0)
		case 1:
			p.ErrorCode = kerr.KafkaStorageError.Code
		}
	})

	_, err := execute(t, "", "topic", "trim", "wide", "--before", "-1", "-b", c.bootstrap)
	if !errors.Is(err, errSkipsUnknown) || !strings.Contains(err.Error(), "nothing was deleted") || c.fetches.Load() > 3 {
		t.Errorf("trim: expected a refusal after at most 3 fetches, found %v after %d", err, c.fetches.Load())
	}

	var said bytes.Buffer
	cmd := root()
	cmd.SetOut(&said)
	cmd.SetErr(&said)
	cmd.SetArgs([]string{"consume", "wide", "--from", "-1", "--count", "1", "-q", "-f", "read %p/%o", "-b", c.bootstrap})
	err = cmd.ExecuteContext(t.Context())

	warning := fmt.Sprintf("warning: no records have come from %d partitions of wide", widePartitions-1)
	if err != nil || !strings.HasPrefix(said.String(), warning) || !strings.HasSuffix(said.String(), "read 0/2") {
		t.Errorf("consume: expected %q and the record of partition 0, found %v and %q", warning, err, &said)
	}
}

func TestADrillLooksLeadersUpOnce(t *testing.T) {
	c := newWideCluster(t, nil)
	var partitions []restore.Returning
	for id := range int32(widePartitions) {
		partitions = append(partitions, restore.Returning{Topic: "wide", Partition: id, End: 3})
	}

	var report drilled
	left := report.readRecords(t.Context(), &bytes.Buffer{}, c.client, partitions)
	if len(left) > 0 || report.Records != 3*widePartitions || c.lookUps.Load() != 1 {
		t.Errorf("expected all records after one look-up, found %+v after %d", report, c.lookUps.Load())
	}
}

// Without an epoch nothing tells that there was no restore, and a trim that guesses may delete too much.
func TestAPartitionOfAnUnknownEpochMayHaveSkips(t *testing.T) {
	for epoch, want := range map[int32]bool{-1: false, 0: true} {
		if got := neverRestored(kadm.ListedOffset{LeaderEpoch: epoch}); got != want {
			t.Errorf("epoch %d: expected that it was never restored: %v", epoch, want)
		}
	}
}

// Retention passes the offset between the look-up and the probe. That is no reason to fail all partitions.
func TestAProbeBeforeTheLogStartEndsItsSearch(t *testing.T) {
	c := newWideCluster(t, func(_ kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) {
		p.ErrorCode = kerr.OffsetOutOfRange.Code
	})

	ends := kadm.ListedOffsets{"wide": {0: {Offset: 3, LeaderEpoch: restoredEpoch}}}
	if first, err := lastOffsetsOf(t.Context(), c.client, "wide", 1, nil, ends); err != nil || first[0] != 2 {
		t.Errorf("expected offset 2, found %v and the error %v", first, err)
	}
}

// An election takes a moment, and must not pass for a store that is down.
func TestAProbeWaitsForAPartitionWithoutALeader(t *testing.T) {
	c := newWideCluster(t, func(wanted kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) {
		p.HighWatermark, p.RecordBatches = 3, batchAt(wanted.FetchOffset, 0)
	})

	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: new("wide")}}
	leaderless, err := req.RequestWith(t.Context(), c.client)
	if err != nil {
		t.Fatal(err)
	}
	for i := range leaderless.Topics[0].Partitions {
		leaderless.Topics[0].Partitions[i].Leader = -1
	}
	c.nextLookUp.Store(leaderless)

	ends := kadm.ListedOffsets{"wide": {0: {Offset: 3, LeaderEpoch: restoredEpoch}}}
	if first, err := lastOffsetsOf(t.Context(), c.client, "wide", 1, nil, ends); err != nil || first[0] != 2 {
		t.Errorf("expected offset 2, found %v and the error %v", first, err)
	}
}

func TestATopicWithOnlySkippedOffsetsCanBeRestored(t *testing.T) {
	// Each partition has skipped all its three offsets, but for the records of partition 7.
	for records, refused := range map[int64]bool{0: false, 1: true, 2: true} {
		c := newWideCluster(t, func(wanted kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) {
			skipped := partition.Skip{To: 3, LeaderEpoch: restoredEpoch}
			if wanted.Partition == 7 {
				skipped.From = records
			}

			p.HighWatermark = 3
			if wanted.FetchOffset < skipped.From {
				p.RecordBatches = batchAt(wanted.FetchOffset, 0)
				return
			}
			for _, b := range skipped.Batches() {
				if b.LastOffset() >= wanted.FetchOffset {
					p.RecordBatches = append(p.RecordBatches, b...)
				}
			}
		})

		_, _, err := emptyTopic(t.Context(), c.client, &replay.Topic{Name: "wide"}, widePartitions, io.Discard)
		if (err != nil) != refused || refused && !strings.Contains(err.Error(), "has records") {
			t.Errorf("%d records: expected a refusal to be %v, found %v", records, refused, err)
		}
	}
}
