// Package mirrored is the door through which `thermocline mirror` brings batches of
// another cluster's log into a mirrored topic, unchanged.
//
// The door is a Produce request, version 9 or later, with one tagged field of the request
// more: Tag, with the byte 1. Each of its partitions has any number of batches, which carry
// their offsets and leader epochs and continue the log without a gap (batch.Gap fills
// those of the source). A partition's answer has no error if all of them were appended;
// else the first few may have been, and the log's end tells where to go on.
//
// Since it lets markers and any producer's id in, it takes Alter on the cluster.
package mirrored

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
)

const (
	// Tag is far above those that Kafka gives out, which count from 0.
	Tag = 0x5443
	// MaxBatches bounds the batches of one request: each is a command for its shard.
	MaxBatches = 1 << 15
	// StateVersion is the partition.Version that has copies.
	StateVersion = 4
)

// Mark makes a request one that brings copies.
func Mark(req *kmsg.ProduceRequest) { req.UnknownTags.Set(Tag, []byte{1}) }

// Marked tells whether a request brings copies.
func Marked(req *kmsg.ProduceRequest) (marked bool) {
	req.UnknownTags.Each(func(tag uint32, value []byte) { marked = marked || tag == Tag && string(value) == "\x01" })
	return marked
}

// Gate checks the batches of one request, within what it may cost.
type Gate struct {
	// Unpack is how many bytes further batches may decompress to.
	Unpack  int
	batches int
}

// Split returns one partition's batches, at least one, as slices of records. Its errors
// are those of package batch.
func (g *Gate) Split(records []byte) (list []batch.Batch, err error) {
	for len(records) > 0 || len(list) == 0 {
		var b batch.Batch
		if b, records, err = batch.Next(records); err != nil {
			return nil, err
		}
		if g.batches++; g.batches > MaxBatches || g.Unpack <= 0 {
			return nil, fmt.Errorf("the request has more than %d batches, or too much when decompressed: %w", MaxBatches, batch.ErrTooLarge)
		}
		size, err := batch.CheckCopy(b)
		if g.Unpack -= size; err != nil {
			return nil, fmt.Errorf("offset %d: %w", b.BaseOffset(), err)
		}
		list = append(list, b)
	}
	return list, nil
}
