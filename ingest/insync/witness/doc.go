// Package witness tells a broker's replicas how far their shards are known to have come, so that
// a data directory that was put back from an older copy cannot take its shard back with it.
// What a replica does with that is in package shard (Core.Require).
//
// There are two witnesses, and a broker asks both before its replicas start. Neither is a
// condition for starting: one that does not answer tells nothing.
//
//   - The other brokers that run tell what their logs have committed, and are told the same.
//   - The object store has each shard's newest segment, the record of its in-sync set, and the
//     brokers' progress objects. Until it has been read, this broker uploads and deletes nothing.
//
// Machine decides what follows from their answers, and Witness does its I/O. docs/internals/elections.md has the rules.
//
// A clean stop leaves one token in the directory and in the store, and the next start withdraws it.
// Where both have it, the directory lacks nothing.
//
// # Progress objects
//
//	<cluster>/progress/<node.id>.json
//
//	{"crc32c":N,"progress":{"v":1,"generation":N,"etcd":{"cluster":"9f…","index":N,"member":"3c…"},
//	 "shards":{"1":{"index":N,"term":N,"checksum":N,"acknowledged":N,"election":N}},
//	 "broker":N,"stopped":"token"}}
//
// crc32c is of the bytes of progress. A broker overwrites its own within a quarter of a second
// after a commit; under steady load every five seconds, or every second while an in-sync set
// lacks a replica. No acknowledgement waits for it. All that it says stays true, so a late or lost
// write only tells less. The exception is the embedded etcd, whose log `thermocline shard recover`
// may shorten: that raises generation, and only the highest one counts for etcd. The recovery
// of an earlier release does not raise it, so a member also ignores those that it knows to be removed.
//
// # Between brokers
//
// A request over a transport.Line is the byte 0x90 and a progress object with "ends", shaped
// like "shards", and "copied"; so is its response. A broker that does not know it responds with something else, which is ignored.
package witness
