// Package move carries partitions and coordinator slots from one shard to another, where the
// topics' rows want them (metadata.Topic.Wanted). No record is copied: the tail is sealed, and
// what is in the store stays in the source's objects, as a loan.
//
// # A move
//
// It is a two-phase commit whose coordinator is the source's log. The two leaders speak through one
// row of the metadata (metadata.Move); the state travels in the source's snapshot in the bucket.
//
//	row says   who      does
//	(none)     source   finds partitions that are wanted elsewhere
//	asked      target   shows that it is there, and tells its term
//	ready      source   seals; partition.Freeze; seals the rest; stores a snapshot
//	offered    target   reads that snapshot; partition.Adopt; stores a snapshot
//	adopted    source   partition.Decide: gives, or keeps
//	given      target   partition.Conclude: it serves from here on
//	           source   has the topics' rows name the target; stores a snapshot
//	placed     target   stores a snapshot
//	done       source   removes the row once a cut has all of this
//	kept       target   partition.Conclude: drops its copy; removes the row
//
// Writers wait from the freeze until the rows name the target; readers go on.
//
// # Why nothing is lost
//
//   - Decide is the only decision. The target neither serves nor drops its copy without it, and asks
//     again ("adopted") whatever has become of the row. So one shard at most takes writes.
//   - Until then the source needs nobody to go on: it keeps the partitions when the store, etcd or the
//     target take too long, and under a new leader. A move's number is never used again, so that a
//     copy is only ever given for the freeze that it was made of.
//   - A shard remembers where each partition went, does not make it anew, and mends a row that
//     still names it, also after etcd has gone back.
//   - Both snapshots are in the bucket before the decision, and a partition moves again only after
//     a cut: so every cut has each partition whole in some shard (partition.Reunite).
//
// # Loans
//
// The source goes on gathering, scrubbing and collecting what it lends as if it were its own. Others
// find it by the manifest in its newest snapshot. Retention is the new shard's: the lender reads log
// starts off that one's snapshots, and lets go of what lies below them. Compaction does not reach
// into loans, so partitions of compacted topics do not move, nor do those of mirrors.
package move
