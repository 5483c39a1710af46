// Package transport carries Raft messages, and the payloads that Raft must not
// see, between the replicas of shards. Its frame codec works on bytes alone
// (AppendFrame, DecodeFrame), so that the simulator uses the same code without
// a socket; Transport is the TCP part.
//
// # Connections
//
// A connection carries frames one way only, from who dialled it. For each peer
// there are two, plus one for each snapshot under way:
//
//   - bulk: every MsgApp, with payloads. Empty ones too: a MsgApp that overtook
//     those before it would be refused by the follower's log check, and the
//     leader would fall back to probing and send everything again.
//   - urgent: all other messages. They are small, and an election must not wait
//     behind megabytes of entries.
//   - snapshot: one MsgSnap and its stream.
//
// A Line (lane ask) and a Talk (lane talk) are the exceptions: the side that dials
// asks, the other answers. A tunnel carries whatever its two ends say, without frames.
//
// Messages of one (from, to, shard) keep their order within a lane, also over
// reconnects; between lanes there is no order, and any message may be lost.
//
// Shards take turns on the bulk lane, by bytes, so a quiet one waits for one message of another at most.
//
// The heartbeats that a broker sends at one moment share a write, and so do the responses
// to them (gather.go). The frames are the same, so a peer need not know of it.
//
// # Links
//
// The transport judges the link to each peer, once for all shards (link.go). While entries are on
// their way, it asks on the urgent lane how many bytes have arrived on the bulk one:
//
//	the responses show             then
//	new bytes, however few         the link is up
//	a peer that is busy with them  the link is up
//	no new byte for 1 s            the connection is made anew, and a probe of 64 KiB is sent
//	none for 2 s on that one       the link has stalled, until probes have passed for 2 s
//
// A link whose bytes have lately come after a pause gets three times that pause instead, up to 5 s.
//
// These messages are frames of shard 2^32-1, which older releases drop. Without responses nothing is judged.
// When the urgent lane has needed a new connection, the bulk lane gets one too.
//
// # Handshake
//
// All integers are little endian. Who dials writes, before anything else:
//
//	offset  size  field
//	     0     4  magic "TCPH"
//	     4     2  protocol version, 2; any other but 1 is refused by name
//	     6     1  lane: 0 bulk, 1 urgent, 2 snapshot, 3 ask, 4 talk, 5 tunnel
//	     7     1  length n of the cluster id, at most 64
//	     8     8  from: the dialling replica's id
//	    16     8  to: the replica that is meant
//	    24     n  cluster id
//	  24+n    32  nonce
//	  56+n     4  CRC32C of all before
//
// and reads an answer:
//
//	 0     4  magic "TCPA"
//	 4     2  protocol version of the answering side
//	 6     1  status: 0 welcome, 1 other version, 2 other cluster,
//	          3 other replica, 4 busy, 5 malformed, 6 prove yourself,
//	          7 other secret, 8 no such replica in the metadata
//	 7     1  zero
//	 8     8  replica id of the answering side; 0 to a stranger
//	16     4  CRC32C of all before
//
// The first one says 6, followed by a nonce of 32 bytes, or refuses. Then who
// dials writes his proof (32 bytes), and reads the second answer: 7 alone, or any
// other followed by the listening side's proof (32 bytes), which is checked before
// the answer is believed. Nothing else is ever sent that way, but a snapshot's
// outcome.
//
// A proof is the HMAC-SHA256, with the cluster's secret as key, of the side's name
// (whoDials or whoListens, which end with a zero byte), the first message, the
// first answer with its nonce and, on the listening side, the second answer. It
// proves who is there when the connection begins. What follows is neither
// encrypted nor signed: that is for TLS.
//
// Version 1 has no nonce, no status above 5 and no proof: the first answer is the
// only one. It is spoken with a broker that the metadata knows to run an older
// binary, and with nobody else.
//
// # Strangers
//
// Connections that have yet to prove themselves have a bound and a time-out of
// their own; see doorway. Replicas that the metadata does not name are not
// remembered, whatever they can prove.
//
// # Frame
//
//	offset  size  field
//	     0     2  magic "TC"
//	     2     1  version, 1; any other is refused by name
//	     3     1  zero
//	     4     4  shard
//	     8     8  from: replica id, as in the Raft message
//	    16     8  to: replica id, as in the Raft message
//	    24     8  HW: the sender's high watermark, a Raft index of the shard
//	    32     4  length r of the Raft message, at most 1 MiB
//	    36     4  number p of payloads: 0, or the number of entries, at most 1,024
//	    40     4  CRC32C of bytes 0 to 39 and of what follows, up to the payloads
//	    44   4*p  length of each payload, at most 65 MiB; 0: that entry has none
//	44+4*p     r  the Raft message, protobuf
//	         ...  the payloads, one after the other
//
// The CRC does not cover payloads: the descriptor in each entry names its
// payload's own CRC32C, which the shard checks before it believes the bytes.
//
// # Snapshot stream
//
// After the frame of a MsgSnap (without payloads) come chunks, numbered from 0:
//
//	0     4  length n, 1 to 256 KiB; 0 ends the stream
//	4     4  CRC32C of the chunk's number (8 bytes) and its n bytes;
//	         in the last one, of its number and the stream's length (8 bytes)
//	8     n  bytes
//
// A sender that cannot go on closes the connection. Who receives answers once,
// when all is durable and stepped, or when it has given up:
//
//	  0     4  magic "TCPR"
//	  4     2  length n of the reason, at most 1,024; 0: success
//	  6     n  reason
//	6+n     4  CRC32C of all before
//
// # Questions and answers
//
//	0     4  length n: of a question at most 8 MiB, of an answer 256 MiB
//	4     4  CRC32C of the n bytes
//	8     n  bytes
//
// Questions come at least once a second, be they empty: so a broker knows which
// readers are there (Transport.Asks).
//
// Over a Talk there may be many questions at a time. Each has a number, which its
// answer repeats; answers come in any order. An empty one: too many are unanswered.
//
//	 0     4  length n, at most 4 MiB
//	 4     8  number
//	12     4  CRC32C of bytes 0 to 11 and of the n bytes
//	16     n  bytes
//
// A binary that does not know the lane refuses the handshake as malformed.
//
// On both, the first byte of a question is its kind. router.go lists the kinds, and a Router
// takes each to its handler, whose package defines the other bytes.
//
// # Goroutines
//
// Transport owns all of them, and Close waits for all: the listener's; one
// reader for each connection that comes in; for each peer two senders (one per
// lane), each with a watcher that notices a closed connection, and the link's judge; a fixed number
// of snapshot senders; and the notifier, which alone calls Handler.Unreachable
// and Handler.SnapshotSent, so that Send never calls back into its caller.
//
// # Changing the format
//
// A frame or handshake of another shape gets another version. In a rolling upgrade
// both sides speak the older one, as long as the metadata says of one of them that
// it knows no other (Member).
package transport
