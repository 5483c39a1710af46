// Package compact is log compaction as Apache Kafka does it, without the reading
// and writing of objects: which partition is due (Policy), where the newest record
// of each key lies (Map), and what a batch becomes when its superseded records are
// left out (Filter).
//
// # A round
//
// A partition's log in the store is clean up to an offset, and dirty from there on.
// A round reads as much of the dirty part as fits into a Map, key to newest offset,
// and then lets the whole log up to Map.End through one Filter, run by run, the
// oldest first, each committed before the next is begun. When the last one is
// committed, the log is clean up to Map.End.
//
//   - A record goes when the Map knows a newer one of its key. That one lies in the
//     store, below the high watermark, and stays: so the newest value of each key is
//     there after every single commit, and a round that ends half-way has cost work
//     and nothing else.
//   - A record without a value, a tombstone, says that its key is deleted. It stays
//     for delete.retention.ms after the round that dropped what it deletes, so that a
//     reader who has seen the old value gets to see the tombstone. The time is written
//     into its batch (KIP-534). The order of the runs matters for tombstones alone:
//     were a newer run ahead of an older one, a tombstone could be gone while what it
//     deletes is still there.
//   - Such a time that another cluster has written does not count.
//   - Offsets stay what they are, with gaps where records went. A batch of which
//     nothing is left goes too, but for the last one below Map.End: without it a
//     consumer could wait for an end of the log that it never gets to.
//   - A batch that loses nothing stays byte for byte.
//   - Transactions: records of aborted ones go. A marker stays while the log has a
//     batch of its transaction, and delete.retention.ms longer. Who drops a marker must
//     drop its transaction from the index of aborted ones in the same commit, or
//     clients would take the producer's later records for aborted ones.
//   - The marker that ends skipped offsets stays, since only it tells readers where those begin.
//   - A record without a key, from a time before the topic was compacted, goes.
//
// # The Map
//
// It keeps 16 bytes of each key's SHA-256 and an offset, 24 bytes for a key whatever
// its length, up to nine tenths full. With the 128 MiB of Kafka's
// log.cleaner.dedupe.buffer.size these are 5.0 million keys, with the 32 MiB that a broker
// gives it here unless told otherwise 1.25 million. When it is full the
// round ends there: it cleans a prefix of the dirty part, the next round goes on.
// That two of n keys have the same 16 bytes has the odds n²/2^129, 4 in 10^26 for 5
// million; nobody can make two such keys on purpose, as with Kafka's MD5.
//
// Kafka does the same. The other way, a map that spills to disk or is sorted outside,
// reads the clean part once for any number of keys. Here it is read once for each 5
// million different keys in the dirty part: 100 million changed keys in a log of 100
// GB are 20 rounds and 2 TB read. But a topic is due when half of it is dirty
// (min.cleanable.dirty.ratio), so that only the first rounds of an old topic are of
// that kind, and they can be made fewer with memory. For that a spill would add a
// disk's worth of state, another way to fail, and a second path that is seldom taken.
//
// Memory follows the keys: a Map begins with 8 KB and doubles, and holds half as much
// again while it does. So a round can take many small partitions together.
package compact
