// Package retention moves the starts of logs: what is older than a topic's
// retention.ms, or more than its retention.bytes needs, is no longer part of the
// partition. The leader of a shard runs it, one Run for each term. Nothing is
// deleted here: objects go once nothing refers to them (package tiering).
//
// # Where a log begins
//
// At the first batch that is not too old and without which the partition would
// have less than retention.bytes, as if each of Kafka's segments had one batch.
// What is in the store goes by size in whole extents (1 MiB at most); by age batch
// by batch. Never above the high watermark. Topics that are only compacted keep
// everything.
//
// A batch is as old as its newest record. Where that timestamp says nothing, the
// time counts at which the batch came into the store, and until then it is new:
//
//   - it has none (-1). Beside others in one extent it is as old as the newest of
//     those, as in a segment of Kafka;
//   - it is further ahead of the clock than message.timestamp.after.max.ms, or than
//     a day if that allows more. Kafka keeps such a record, and all behind it, until
//     its time has come.
//
// When segments are merged, a batch without timestamp keeps that time; for one that is too
// far ahead it begins anew.
//
// What is lost, be it data or a part of the directory, may come back: it goes once
// something behind it goes, and by age only if that has been in the store for longer than the
// retention and the time that a timestamp may be ahead. That holds for a segment that a run lacks too, if the
// partition has a gap there. What lies before that gap goes as usual.
//
// Offsets that compaction has emptied, or that were skipped after a loss, go only with the first record behind them.
// A compacted topic that was mirrored may have such offsets in its tail, so that waits for its upload.
// Markers and empty batches never keep an expired record behind them.
//
// A table that outlives its topic's records holds back the extents that it has not
// finished, and the tail. That ends a week after their retention has, counted from when
// they were last written in the store. However old they are, a new table gets a week.
//
// # What it costs
//
// A pass goes over the partitions' bounds in memory and looks only at those that
// are due: their oldest batch may be too old by now, or they have grown by a share
// of their size. So quiet partitions cost a comparison. A look reads the directory
// from the log start on, and the one extent in which the log is to begin. Of a
// partition that is written to all the time, a sixteenth of its retention goes at
// once. Up to movesMax partitions' moves are one entry of the shard's log.
//
// While the store is away, what lies in it waits; the tail does not.
package retention
