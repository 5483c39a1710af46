// Package repair gets back what a broker's disk has lost, while the broker serves the
// rest. The log names entries without their payloads (wal.Damage); a replica whose snapshot
// is damaged runs without a state (package shard says why both are safe).
//
// For a payload the Repairer tries, in this order:
//
//  1. the tail cache, and the disk once more;
//  2. the logs of the shard's other replicas. They answer whether or not the shard has a
//     leader, and whether or not they are damaged elsewhere themselves;
//  3. if three copies are all damaged, what most of them say, bit by bit;
//  4. to do without it. If it is applied here, a snapshot trims it once the store has its
//     records. If not, the replica takes a later state: another's, or the store's.
//
// Nobody is believed: the log takes only bytes that have the checksum in the entry's own
// header. What cannot be had is tried again for as long as the broker runs, and is never
// passed over. Since followers seldom read their logs, Scrub does.
//
// # Questions and answers
//
// They go over a transport.Line. Integers are little-endian.
//
//	 0  1  0x80: repair, version 1. Readers' questions begin with a lower byte
//	 1  1  kind: 1 the payload of an entry, 2 the name of a snapshot file that has
//	       reached an index, 3 a piece of such a file
//	 2  4  shard
//	 6  8  index; of a piece, its offset
//	14  8  term of the entry, else 0
//	22     of a piece, the file's name
//
// An answer is 0x81 and what was asked for, or 0x82 and a payload that is damaged there
// too. Any other, as that of an older broker, says that it is not to be had.
package repair
