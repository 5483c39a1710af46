package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/cmd/cli"
)

// writtenEnds returns the high watermarks if committed records are read up to an end, and else nothing.
// They must be listed before the last stable offsets, so that a record which arrives in between does not seem to be held back.
func (o *consumeOptions) writtenEnds(ctx context.Context, adm *kadm.Client, topics ...string) (kadm.ListedOffsets, error) {
	if o.isolation != readCommitted || !o.untilEnd {
		return kadm.ListedOffsets{}, nil
	}
	return listOffsets(ctx, func() (kadm.ListedOffsets, error) { return adm.ListEndOffsets(ctx, topics...) })
}

// upTo lowers a topic's ends to the offsets of --to.
func upTo(written kadm.ListedOffsets, topic string, to map[int32]int64) {
	for id, end := range written[topic] {
		end.Offset = min(end.Offset, to[id])
		written[topic][id] = end
	}
}

// heldBack returns a warning if an open transaction hides the end of a partition. Other producers may have committed records behind it.
func heldBack(stable, written kadm.ListedOffsets) error {
	var partitions int
	var offsets int64
	stable.Each(func(end kadm.ListedOffset) {
		if last, listed := written.Lookup(end.Topic, end.Partition); listed && last.Offset > end.Offset {
			partitions++
			offsets += last.Offset - end.Offset
		}
	})
	if partitions == 0 {
		return nil
	}

	return fmt.Errorf("reading ends at an open transaction in %d %s, %d offsets before the end. Committed records behind it are left out. "+
		"Read again once `thermocline txn list --state ongoing` no longer shows it", partitions, cli.Plural(partitions, "partition", "partitions"), offsets)
}
