// Package insync keeps the records of shards' in-sync sets in the object store: the one
// place that is still there when two of three brokers are not. Package shard decides what
// they say; `thermocline shard recover` proves by them, and by a lease (package lease), that a
// survivor is complete.
//
// # Records
//
//	<cluster>/insync/<shard>/<term>-<number>.json
//
// shard is decimal; term, the writer's Raft term, and number are 16 hexadecimal digits
// each, so that the last key of a shard is the record in force. A term has one leader, so
// that a name has one writer, and a deposed leader's late record is never in force. Objects
// are created, never overwritten. Who has written one lists the shard's: finding a later
// one he is fenced, else he deletes the earlier ones. So a shard has one record, or a few.
//
//	{"crc32c":N,"record":{"v":1,"members":["r1f","r2e"],"binding":true,"unix_milli":N}}
//
// crc32c is of the bytes of record. A record that is not binding proves nothing: one of
// the shard's brokers acknowledges by a majority, because of its ack.policy or its age,
// and may have led since.
//
// # Claims
//
// Number 0 is the claim of a survivor, in the term in which it rebuilds the shard. It too
// writes first and lists then. So of a claim and a leader's record that cross, at least one
// writer sees the other's: the leader acknowledges nothing without the survivor, or the
// survivor learns that it is no member any more. A claim without a proof has "lossy":true,
// for a recovery that is cut off: by then it may have removed the other signs of the loss.
package insync
