// Package txn is the pure coordinator of transactions: one Coordinator owns the
// transactional ids of one coordinator slot.
//
// A Coordinator has no clock, no I/O, no goroutine and no randomness of its own: it is
// driven as a group.Coordinator is (ingest/group says how). Beside answers and writes
// it has Ends: who is to be told that a transaction has ended. It hears from Told when
// they know.
//
// # A transaction's life
//
//	          InitProducerID       Join, add              EndTxn, time-out         Told, the last
//	(nothing) ------------> empty ----------> ongoing -----------------> prepare… -------------> complete…
//	                          ^                  ^                                                  |
//	                          |                  +--------------- Join, add ------------------------+
//	                          +------------------------------ InitProducerID -----------------------+
//
// A transactional id has an account: the producer whose requests count, and the newest
// transaction with its number. The number rises by one with each transaction, so that a
// producer's id and a number name one transaction for ever, also where the epoch stays
// the same over many of them. Partitions and groups refuse to begin what has ended.
//
// Whoever begins with a transactional id fences the one before: his epoch rises, and
// what he had open is aborted. The epoch rises also when a transaction is too old, and,
// for clients from version 5 of EndTxn on (transactions v2, KIP-890), with each end.
// Markers carry the new epoch. The last epoch, 32767, is given to nobody, so that the
// one before can be fenced; who would get it gets a new id.
//
// # What must hold
//
//   - The decision comes first. An End leaves when prepare… is written, and so does
//     the answer to EndTxn; what is decided is never changed.
//   - Everyone is told. Who takes part is written before a Join is answered, and a new
//     leader tells all of them again.
//   - Who was replaced counts no more. A request needs the present id and epoch. One
//     that the epoch has risen by is known when it comes again (account.former), and
//     gets the same answer; it never touches the next transaction.
//   - Who leads no more tells nothing. What is said of an account waits for a write, if
//     need be for an empty one, which a deposed leader never has acknowledged. A broker
//     is told without one that something takes part: it gets the number too, and where that
//     transaction has ended it is not begun.
//
// # Where it is not Kafka's
//
//   - What comes while participants are told waits for up to a second, and goes on then.
//     Kafka answers CONCURRENT_TRANSACTIONS at once.
//   - An EndTxn that comes again is answered as soon as the decision is written, not
//     only when the markers are.
//   - InitProducerID with an id and an epoch that are not the present ones aborts
//     nothing. A producer that was fenced by another one is not let in again.
//   - The first answer to a producer that brings the id of an account that has expired
//     may get lost, too.
//   - InitProducerID with id 0 and epoch 0 counts as one with -1 and -1, and fences the
//     producer before. Kafka lets such a client in only once.
//   - Partitions, groups and transactional ids are bounded: POLICY_VIOLATION.
//
// # Records
//
// Numbers are big-endian. A string is u32 length and bytes. Load takes records in the
// order of keys: an account, then its additions.
//
//	key    u16 length of the transactional id, id, u8 kind, rest
//	kind   1   account     rest: empty
//	kind   2   addition    rest: u32 number of it, from 0
//
// The first byte of each value is its version; versions above the newest that is known
// are refused, and so are kinds.
//
//	account, version 1
//	u8 version   u8 state   3 × ( u64 producer id   u16 epoch )   u32 time-out
//	u64 number   u64 began   u64 changed   participants
//
//	  state      0 empty, 1 ongoing, 2 prepare commit, 3 prepare abort,
//	             4 complete commit, 5 complete abort
//	  producers  the present one, the former one, the one whose markers end the
//	             transaction; -1 and -1: none
//	  number     of the newest transaction; 0: none
//	  time-out   in ms; began and changed are in ms since 1970, -1: not begun
//
//	addition, version 1: who joined an ongoing transaction since the account was written
//	u8 version   u64 number of the transaction   participants
//
//	participants
//	u32 topics   topics × ( 16 bytes topic id   string name   u32 n   n × u32 partition )
//	u32 groups   groups × string name
//
//	  topics are sorted by id, partitions by number, groups by name
package txn
