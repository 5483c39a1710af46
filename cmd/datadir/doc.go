// Package datadir is a broker's data directory: whose it is, and what its log is
// worth.
//
// Most damage costs payloads or a snapshot only, and is repaired (package repair).
// A replica that has lost its log must not take part under its old id: it may have
// voted, and acknowledged records, that it knows nothing of any more. So such a
// directory becomes another replica's, which the shards' leaders fill, and what is
// left of the log is put aside: by one broker at a time, and only while every shard
// has its majority without it. Else the broker refuses to start, and says what to do.
//
//	identity.json     version, replica, node.id, cluster, whether there is a log
//	recovering.txt    shards are being rebuilt from it: no broker starts
//	origin.txt        when that file was made: in a copy it is not true
//	stopped.txt       the token of a clean stop (package witness)
//	leases.bin        until when no leader has gone on without it unrecorded (package lease)
//	store-url         where the cluster's store was last found
//	etcd-members.json the members of the embedded etcd, as last known (package embedded)
//	cache/            copies of what is in the store, with cold.disk.bytes (package index)
//	wal/              the log (package wal) and the shards' snapshots
//	wal/probe         written while the log is idle (package headroom)
//	wal/replica       whose log it is
//	wal/damaged.txt   why it is of no use any more: acted on at the next start
//	wal.damaged/      the newest log that was put aside; nobody reads it
package datadir
