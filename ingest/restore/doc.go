// Package restore brings a cluster back from what its bucket has, when the disks of its
// brokers and its metadata are gone.
//
// It happens in two steps, which share nothing but the bucket.
//
// `thermocline restore` (Look, Carry) needs no broker and no etcd. It reads a cut (package
// archive), adds to each shard's state the segments that were uploaded after its snapshot
// (Later), drops what no segment has (partition.Set.Revive), cuts committed offsets back to
// the ends of their partitions, and writes one new snapshot for each shard. Then it writes
// the next cut, whose cluster row says that the cluster is to be founded from it. That is a
// create-only PUT, and the one step that counts: before it nothing has changed; by it the
// former cluster, if it should live, learns that the bucket is no longer its own, and
// neither uploads nor deletes from then on.
//
// A broker whose metadata store has no cluster looks into its bucket before it founds one
// (Found). Where a cut waits for that, it writes the cut's rows into the metadata, the
// cluster's own last. Each replica begins with the cut's snapshot of its shard (First), so
// that all of a shard begin with the same state.
//
// # A moment
//
// Look and Read choose it by the same code (moment.go), which goes by numbers and by times that are
// written in objects, never by modification times. A listing proves no absence: checkpoints are
// probed by number, the next segment by the term and Raft index in its name, and the result is held
// against later snapshots. What the bucket had and does not return is a Gap (gaps.go).
//
// # The new life
//
// Records keep their offsets, the cluster its id, clients their settings. But nothing of
// the former life may pass for something of the new one, though nobody knows all that it
// has given out: Raft indexes go on in the next multiple of 2^32, terms, and with them
// leader epochs and the names of objects, and producer ids at least 1,000,000 above the highest
// known. In a copy it leaps further with all three, over the lives that the copy may not know of.
// The highest term of any shard counts for all, since a partition may have moved there (epochs.go).
// A data directory of the former life is refused (metadata.ClusterInfo.Life).
//
// Partitions may skip offsets (skip.go). Each shard then gets one segment of empty batches, whose Raft
// index is the new life's first. Like the new snapshots, it counts only once a checkpoint leads to it.
// The skip begins beyond the offsets that other sites are known to have used (used_offsets.go).
//
// # Promotion
//
// A Promotion is a restore in a copy, which also ends the copier and fences the old site (promote.go). A
// planned one first has that site close (promote_planned.go). Rehearse restores beside a store, for a drill.
//
// # Transactions
//
// Each shard has come into the store up to a moment of its own, and a transaction ends in
// many. Of one that lacks a part nothing returns, nor of its producer's later ones that have
// several, and the offsets that groups committed in them are taken back (transactions.go).
// What had ended five minutes before anything is missing counts as whole, unless a marker is missing
// that no deletion explains (baseline.go). Values
// that compaction has dropped because such a transaction replaced them come back (compacted.go).
// A planned promotion needs none of this: its shards are of one moment, and open transactions go on.
//
// # Objects in the store
//
//	<cluster>/cuts/<number>.cut.founded   which metadata store the cluster of a cut is
//	                                      founded in: its random name and a newline.
//	                                      Created once, so that there is one such cluster
//	<cluster>/handovers/<owner>.ends      how far a promotion has the life of that owner: one line
//	                                      of JSON (Ends), with each topic's partitions in order
//
//	{"v":1,"topics":{"<id>":[{"end":812,"first":100,"outlives":true,"aborted":[[<producer>,<first>,<last>]]}]},
//	 "checkpoint":412,"point":<as in copy.json>,"former":["<owner>"],"restored":380,"beyond":1000000812,
//	 "schemas":17,"digests":{"topic flights":<checksum>,…}}
//
// With "hidden":true all ends are 0, since a restore has gone back to before that life.
package restore
