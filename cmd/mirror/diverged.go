package mirror

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"thermocline/wal/batch"
)

// A source may lose the end of its log, and give those offsets to other records. A fetch tells so by leader epochs,
// but not in Kafka before 2.7, and not if the epochs repeat, as when the source's disks come from a snapshot.
// Once the copy has gone on, only a comparison of all records would show it. So its last record is compared
// whenever the mirror has lost sight of the source.

// emptyResponsesMax is how often the source is asked for a batch in one round. It sends none while it throttles
// or waits for its object store, and none for good if compaction has removed the end of its log.
const emptyResponsesMax = 3

// checkContinues fails if the source has another record where a copy ends with ours.
func (c *cluster) checkContinues(ctx context.Context, p *pair, ours batch.Batch) error {
	offset := ours.LastOffset()
	if ours.IsGap() || offset < p.from.start {
		return nil
	}

	r := &read{log: &p.from, offset: offset, lastEpoch: -1, firstOnly: true}
	for range emptyResponsesMax {
		switch c.fetch(ctx, r); {
		case errors.Is(r.err, errTrimmed): // If the log has gone back instead, the next fetch fails too.
			return nil
		case r.err != nil:
			return r.err
		case len(r.batches) > 0:
			return checkSameRecord(r.batches[0], ours, offset)
		}
	}

	compactedAway := p.compacted && offset == p.from.end-1
	if compactedAway || offset >= p.from.end {
		return nil
	}
	return fmt.Errorf("the source sends nothing from offset %d on, so the copy's last record cannot be compared: "+
		"if compaction has removed it, write one more record to that partition", offset)
}

// checkSameRecord passes if compaction has removed the record from either batch.
func checkSameRecord(theirs, ours batch.Batch, offset int64) error {
	if bytes.Equal(theirs, ours) { // The usual case decompresses nothing.
		return nil
	}

	there, theirErr := recordText(theirs, offset)
	here, ourErr := recordText(ours, offset)
	if err := errors.Join(theirErr, ourErr); err != nil || there == "" || here == "" {
		return err
	}

	same := there == here
	if theirs.IsControl() && ours.IsControl() { // A restore of the source may have turned a commit into an abort.
		same = theirs.ProducerID() == ours.ProducerID() && theirs.MaxTimestamp() == ours.MaxTimestamp()
	}
	if !same {
		return errDiverged
	}
	return nil
}
