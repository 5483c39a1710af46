package main

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// lookUpsOf has a cluster call found for each partition of a look-up by time.
func lookUpsOf(t *testing.T, partitions int32, found func(c *kfake.Cluster, p *kmsg.ListOffsetsResponseTopicPartition)) (address string) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(partitions, "t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)

	c.ControlKey(int16(kmsg.ListOffsets), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		asked := r.(*kmsg.ListOffsetsRequest).Topics[0].Partitions
		if asked[0].Timestamp < 0 {
			return nil, nil, false
		}

		topic := kmsg.ListOffsetsResponseTopic{Topic: "t"}
		for _, p := range asked {
			none := kmsg.ListOffsetsResponseTopicPartition{Partition: p.Partition, Offset: -1, Timestamp: -1}
			found(c, &none)
			topic.Partitions = append(topic.Partitions, none)
		}

		resp := r.ResponseKind().(*kmsg.ListOffsetsResponse)
		resp.Topics = append(resp.Topics, topic)
		return resp, nil, true
	})
	return c.ListenAddrs()[0]
}

func TestRecordsThatArriveDuringALookUpAreNotSkipped(t *testing.T) {
	cluster := func() string {
		return lookUpsOf(t, 1, func(c *kfake.Cluster, _ *kmsg.ListOffsetsResponseTopicPartition) {
			c.SleepControl(func() { mustCLI(t, "first\nsecond\n", "produce", "t", "-b", c.ListenAddrs()[0]) })
		})
	}

	if out, said, err := consumeWithin(t, "t", "--from", "2020-01-01", "--count", "1", "-b", cluster()); out != "first\n" || err != nil {
		t.Errorf("expected the first record, found %q, %q: %v", out, said, err)
	}

	address := cluster()
	mustCLI(t, "", "group", "reset-offsets", "g", "--topic", "t", "--to-timestamp", "1577836800000", "-b", address)
	if out, said, err := consumeWithin(t, "t", "--group", "g", "--count", "1", "-b", address); out != "first\n" || err != nil {
		t.Errorf("expected the group to get the first record, found %q, %q: %v", out, said, err)
	}
}

func TestALookUpFailsOnlyForChosenPartitions(t *testing.T) {
	address := lookUpsOf(t, 2, func(_ *kfake.Cluster, p *kmsg.ListOffsetsResponseTopicPartition) {
		if p.Partition == 0 {
			p.ErrorCode = kerr.UnknownServerError.Code
		}
	})

	if _, said, err := consumeWithin(t, "t", "--from", "2020-01-01", "-e", "--partition", "1", "-b", address); err != nil {
		t.Errorf("expected no error for the other partition, found %q: %v", said, err)
	}
	if _, _, err := consumeWithin(t, "t", "--from", "2020-01-01", "-e", "-b", address); err == nil || !strings.Contains(err.Error(), "looking up") {
		t.Errorf("expected the look-up to fail, found %v", err)
	}
}
