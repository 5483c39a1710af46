// Package storecopy keeps a second store from which a cluster can be restored. It only reads the
// source, and it is the only writer of the copy.
//
// Every checkpoint in the copy restores without a gap, wherever the copier is cut off.
//
// # A round
//
//  1. Read the source's new checkpoints, and copy their snapshots (checkpoints.go).
//  2. Copy each shard's new segments as they were uploaded, and check that none is missing (segments.go).
//  3. Copy what the snapshots refer to (references.go). A run is written after all that it leads
//     to, so a run that is in the copy needs no second walk.
//  4. Copy the schema log and the in-sync records (mirror.go). They are read after the segments
//     were listed, so no record arrives before its schema. With a new checkpoint, also copy the
//     current snapshot of each table that outlives its topic's records (tables.go).
//  5. Announce the checkpoints in copy.json, write them, and write copy.json again (commit.go).
//  6. For a new life of the source, copy what its promotions have recorded (ancestors.go).
//
// Steps 1 to 4 write in any order, since nothing counts before step 5: a restore leaves out the
// segments and snapshots that lie beyond the Point of its checkpoint (ReadLimit). The checkpoints of
// one round count together, once the last is there (Finished): a restore judges transactions by the earlier ones.
//
// A point is a state that the source has had: its segments were listed while its checkpoint was the
// source's newest. A restore cannot follow an older checkpoint through later moves and recoveries.
//
// If the copier was away for longer than the source keeps its past, segments are missing between
// two checkpoints. The earlier one then keeps its Point for good, and the later one gets a new one.
//
// A source that was put back from a snapshot keeps its owner. It shows by the point's checkpoint (new_life.go), or
// by the point's last records (put_back.go).
//
// # Checking
//
// An inventory lists the objects that a Point needs (inventory.go). It begins at what the copier has recorded,
// and not at a listing, so it also misses the newest object of a kind. An audit reads each of them (audit.go).
// A copy fails at once if it has a checkpoint that the state does not know, since the record is outdated then.
//
//	Verify        audits the copy, and repairs it from the source
//	Inspect       audits the copy for a drill
//	Mend          audits a cluster's own store, before the store that it has had before is given up
//	SchemaCheck   audits the schema log, for a restore or a scrub
//
// Two lives of a cluster give the same numbers to different objects. So Verify takes a numbered object from a source
// of another life only if that is shown to be the same (verify_history.go).
//
// # Deleting
//
// No deletion is copied. After a round that has brought a checkpoint, the copy lets go of those that
// were replaced more than Options.Keep before it, and of what only they refer to (sweep.go). So a
// source that is dead or empty deletes nothing.
//
// # Ending
//
// A promotion creates the object promoted, and then reads the copy. The copier writes, and then looks
// for that object, so one of the two sees the other. The copier also refuses a store with a checkpoint
// that it has not announced: a cluster has written that one.
//
// A source whose site was replaced is refused too, since nothing new will come. Only a first copy is made of it.
//
// # Moving
//
// A Mover needs no checkpoints, since the brokers pause for its last round: it makes the two stores
// equal by their listings (equalize.go), and then has the cluster change over (move.go).
//
// # Handing over
//
// A promotion writes a Handover into the copy, and into the source if it may. Brokers of the life that
// it names look into both (fence.go), and pass what the copy says on into their own store. Only that
// store closes and opens shards, so two leaders never disagree about it.
// A handover that cannot be read may say anything, so brokers refuse writes until it is replaced or deleted.
//
//	<cluster>/handovers/<owner>   one line of JSON, replaced at each stage
//
//	{"v":1,"stage":"closing","token":1798446016000,"at":"…","store":"minio://…"}
//
// Once it is decided, "beyond" is the highest offset at which a partition of the promoted site goes on.
// "since" is then when this store got the token. A snapshot from before that proves nothing: somebody may have
// deleted an earlier handover with the same token, and the shards have opened. -1 stands for the time of this object.
// Release 0.3.0 leaves "since" out, and every snapshot that is closed for the token counts then.
//
//	closing ──> replaced ──> discarded
//	   └──────> cancelled
//
//	<cluster>/handovers/<owner>.final     the same from "replaced" on; it counts if the first is gone, or has an earlier stage
//	<cluster>/handovers/<owner>.<token>   "replaced" or "cancelled"; create-only, so that only one of the two happens
//
// A first copy of a replaced store gets the handover without that decision. This tells it from the copy's own.
//
// To go back, the source becomes a copy of the promoted store (discard.go).
//
// # Objects in the copy
//
// The state, a handover and a promotion's ends have their checksum as their last field, "crc32c" (json.go).
//
// The source's objects have the same keys and bytes, but a table's metadata file has only one snapshot. These are never copied:
//
//	<cluster>/promoted          any content; it ends the copier for good
//	<cluster>/copy.json         one line of JSON, replaced in each round that has news
//	<cluster>/copy.spare.json   the same at the end of a round; the later of the two counts. Verify only mends it
//
//	{"v":1,
//	 "points":[{                        the oldest first; the last one is the copy's newest state
//	   "checkpoint":412,                the last checkpoint of this point
//	   "owner":"…",                     the life of the cluster that has written it
//	   "checkpoint_at":"…",             its time, by the source's clock
//	   "as_of":"…",                     when the copier began to read the source, by the copier's clock
//	   "schemas":17,                    the number of the last entry of the schema log
//	   "tables":{"…/tables/…/":31},     the version of each table that outlives its topic's records
//	   "since":380,                     no checkpoint was left out from this one on
//	   "recent_ms":1800000,             of those, the copy has all that were the newest so long before checkpoint_at
//	   "keep_ms":86400000,              the copier's Options.Keep, which outlasts a promotion
//	   "unswept_since":"…",             only while deleting fails: since when, by the copier's clock
//	   "shards":{"1":{
//	     "index":90210,                 the last Raft index up to which no segment is missing
//	     "term":7,                      the Raft term of the shard's snapshot in that checkpoint
//	     "listed":"segments/1/….seg"}}  the last name that the source has listed
//	 }],
//	 "coming":{…},                      a point whose checkpoints are being written
//	 "announced":{"413":2914085163},    these checkpoints, by number, with the checksums that end their objects
//	 "continues":true}                  it takes the place of the last point
package storecopy
