// Package lease lets a replica prove that nothing was acknowledged without it, although leaders
// go on while the object store cannot record a change of the in-sync set.
//
// A leader waits 4.5 s for a replica that it wants to leave out and cannot record as left out
// (package shard). So a replica that has been told "you are in sync" at some time knows that for
// Duration from then on, the record in the store is right about it. That is its lease, and
// `thermocline shard recover` says "proven" only with both the record and the lease.
//
// Each broker polls the brokers that share a shard with it, once a second, when the cluster
// changes and when a connection from one ends. Lease.Next has the rules. Leases rest on clocks that run at about
// the same rate; records never do.
//
// # What cannot be known
//
// Brokers that fall silent may be dead, or may serve clients beyond a broken link. Only a refused
// connection tells that a process does not run, so silence lets the lease run out. And no broker
// sees what happens while it is stopped: Lease.Lost says that it had seen the others go before.
//
// # Formats
//
// All numbers are little-endian. The file is overwritten in place, and synced only when Lost
// changes: an older Until proves less, and is still true.
//
//	leases.bin  version u8 = 1, { shard u32, until i64 (Unix milliseconds), lost u8 }…, crc32c u32
//	request     0x91
//	response    0x91, { shard u32, term u64, grant u8 }…
package lease
