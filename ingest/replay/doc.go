// Package replay reads a topic out of the bucket alone, without a broker. What belongs to a
// moment is chosen as for a restore (restore.Read); the records come through an index.Reader.
//
// Partitions are read in parallel, each in order. What a reader sees is what a consumer
// would see: no control batches, no records below the log start, gaps where compaction
// has been.
//
// # Time
//
// A record is wanted by its own timestamp, in [From, To). Producers write out of order,
// and some have wrong clocks, so no single record that is too young ends a partition: it
// ends when lateBytes have gone by in which none was older than To, and the directory
// shows no later place where time goes back. What is passed over is counted (Several.Unread).
//
// # In the order of time
//
// Several.Merge merges the partitions of one or several topics by their next records' timestamps, as
// sort -m merges files. It never reorders a partition, so a record with an early timestamp or none follows
// its predecessor at once, and one with a late timestamp holds back those behind it (Disorder).
//
// Up to two reads of each partition wait in its backlog. When one has run dry, all that have room
// are refilled together. What does not fit into memory waits in temporary files (spool).
//
// # Transactions
//
// Who wants committed records gets those whose transaction's marker is in the bucket and
// says so. What is undecided there is left out, and what comes after it is read: nobody
// waits for the end of a transaction here, as a consumer does.
//
// # What is lost
//
// Where an object is missing, the state is read anew, once a minute at most: brokers may
// have moved its records. After a restore, or the recovery of a shard, it is of no use, as its offsets
// may hold other records. What is missing still, or damaged, is left out and named (Lost);
// the rest is read. A store that is away ends the replay with an error.
package replay
