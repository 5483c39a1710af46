package index_test

import (
	"testing"

	"thermocline/index"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

// Taken for a partition that is named twice, the second would never get records.
func TestPartitionsOfTwoTopicsWithOneNumberAreBothServed(t *testing.T) {
	fetcher := index.NewFetcher(newCompacted(t, 1))
	defer fetcher.Close()

	req := index.FetchRequest{Consumer: fetcher.NewConsumer(), MaxBytes: 1 << 20}
	for topic := range byte(2) {
		p := index.Partition{Manifest: &format.Manifest{}, Ref: format.PartitionRef(topic), TieredEnd: 100}
		key := format.Key{Topic: metadata.TopicID{1, topic}, Partition: 3}
		req.Reads = append(req.Reads, index.FetchRead{Key: key, ReadRequest: index.ReadRequest{Partition: p, MaxBytes: 1 << 20}})
	}

	answers, _ := fetcher.Fetch(t.Context(), req)
	for topic, a := range answers {
		if a.Data == nil {
			t.Errorf("topic %d: expected records, found none and the error %v", topic, a.Err)
		}
	}
}
