package main

import (
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/restore"
)

// A lost segment may have records of thousands of partitions.
func TestTheDrillIsPatientWithOnePartitionOnly(t *testing.T) {
	t.Parallel()
	c, _, address := controlled(t)

	var fetches atomic.Int64
	c.ControlKey(int16(kmsg.Fetch), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		fetches.Add(1)
		resp := r.ResponseKind().(*kmsg.FetchResponse)
		resp.Topics = []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{{ErrorCode: kerr.KafkaStorageError.Code}}}}
		return resp, nil, true
	})

	reader := &drillReader{fetcher: newLeaderFetcher(clientOf(t, address))}
	for number := range int32(2) {
		fetches.Store(0)
		err := reader.read(t.Context(), restore.Returning{Topic: "seeded", Partition: number, End: 1}, false)
		if retried := fetches.Load() > 1; err == nil || retried != (number == 0) {
			t.Errorf("partition %d: found %d fetches and the error %v", number, fetches.Load(), err)
		}
	}
}
