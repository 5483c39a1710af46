// Package move carries partitions and coordinator slots from one shard to another, where the
// topics' rows want them (metadata.Topic.Wanted). No record is copied: the tail is sealed, and
// what is in the store stays in the source's objects, as a loan.
//
// # A move
//
// It is a two-phase commit whose coordinator is the source's log. The source's leader drives it.
//
//	before   makes a row (metadata.Move: "asked"); stores a snapshot; seals; greets the target
//	         stores its intent
//	frozen   partition.Freeze; seals the rest
//	         offers the parcel:       the target commits partition.Adopt
//	         partition.Decide: gives, or keeps
//	         tells the decision:      the target commits partition.Conclude, and serves
//	         sends all brokers a Notice, by which they send clients there
//	after    stores a snapshot; "given": the target stores a snapshot; "stored"
//	         has the topics' rows name the target; partition.Depart; stores a snapshot; "done"
//	         removes the row once a cut has all of this
//
// Writers wait for five commits and one upload, whatever the size of the shards' states, and for a
// small share of a broker's time (Pace); readers go on. What comes after may take as long as the
// metadata or the bucket are away: the notice is repeated meanwhile, also by the next leader.
//
// An overloaded broker also holds all clients' writes to the shard at times, while it seals before the freeze (tail.go).
//
// # Why nothing is lost
//
//   - Decide is the only decision. The target neither serves nor drops its copy without it, and
//     inquires if it is not told. So one shard at most takes writes.
//   - Until then the source needs nobody to go on: it keeps the partitions when the store or the
//     target take too long, and under a new leader. A move's number is never used again, so that a
//     copy is only ever given for the freeze that it was made of.
//   - A shard remembers where each partition went, does not make it anew, and mends a row that
//     still names it, also after etcd has gone back.
//   - The source's copy stays whole until the target's is in the bucket, and a partition moves again
//     only after a cut: so every cut has each partition whole in some shard (partition.Reunite).
//
// # When a log is lost
//
// A shard that is rebuilt with a loss (package survivor) may lack all that followed its last
// snapshot in the bucket. The intents tell it which moves that may have been (partition.Moves.Resume).
//
//   - A source begins with their partitions frozen, and asks the target (Recall). It gives what that
//     serves, and keeps what it does not. Until then nobody reads them there: their logs may have
//     grown. Brokers forget the notices of its former life, and tell no leader epoch of its new one
//     for them (metadata.Cluster.EpochMayFall).
//   - A target begins without them. Its source still has them whole, and offers them again, with
//     new producer ids for the transactional ids among them (Options.Retire).
//
// So one shard at most takes writes then too, and a shard that lives loses nothing.
//
// # Messages
//
// A question is believed whichever broker brings it: it may come by way of a third, and who has the
// cluster's secret can pass for any replica.
//
// Numbers are unsigned varints but where a size is given.
//
//	question  3 'M', version (1), Kind
//	            shard that is asked (0: the broker), shard that asks, number of the move
//	            place of the piece in its parcel, size of the parcel, length of the piece, the piece
//	            nothing more, or a notice: number of partitions, then for each
//	         16   topic id
//	              partition, source, target, epoch base in the source, and in the target
//	            length of the source's manifest, the manifest (format.AppendManifest)
//
//	answer    1 version (1); nothing more if the shard is not led there, or cannot tell
//	          1 1: yes, 0: no
//	            the shard's term
//
//	recall      (as a question's piece) the target's term; a list
//
//	list        number of partitions, then for each
//	         16   topic id
//	              partition
//
// An intent is the object <cluster>/moves/<source>/<term>-<count>, with 20 digits for each of the
// last two. The last one counts.
//
//	intent    1 version (1)
//	            source, target, number of the move, epoch step as an unsigned 32-bit number
//	            number of slots, each slot; a list
//	          4 CRC32C of all before, little-endian
//
// # Loans
//
// The source goes on gathering, scrubbing and collecting what it lends as if it were its own. Others
// find it by the manifest in its newest snapshot. Retention is the new shard's: the lender reads log
// starts off that one's snapshots, and lets go of what lies below them. In the same way it follows
// that one's compaction (package compaction).
package move
