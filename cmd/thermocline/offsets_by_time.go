package main

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// offsetsSince looks up each partition's first record at or after a time. One that has none gets the end
// that it had before. The end that kadm asks for afterwards would skip what was written during the look-up.
func offsetsSince(ctx context.Context, adm *kadm.Client, at time.Time, topics ...string) (kadm.ListedOffsets, error) {
	ends, err := adm.ListEndOffsets(ctx, topics...)
	if err != nil {
		return nil, err
	}

	found, err := adm.ListOffsetsAfterMilli(ctx, at.UnixMilli(), topics...)
	for topic, partitions := range found {
		for id, offset := range partitions {
			if end, ok := ends.Lookup(topic, id); ok && offset.Err == nil && offset.Timestamp < 0 {
				partitions[id] = end
			}
		}
	}
	return found, err
}
