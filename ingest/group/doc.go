// Package group is the pure coordinator of consumer groups: one Coordinator
// owns the groups of one coordinator slot. It speaks both of Kafka's group
// protocols (the classic one, and KIP-848's), and keeps committed offsets.
//
// A Coordinator has no clock, no I/O, no goroutine and no randomness of its
// own: time comes with each call, ids from Options.NewID, and what must
// survive leaves as records that somebody else replicates. Equal calls give
// equal answers and equal records.
//
// # How it is driven
//
// The slot's records are a map from key to value, replicated by the shard that
// the slot is placed on. A new leader makes a Coordinator, calls Load for each
// record and Loaded at the end. From then on each call may leave a Write: its
// records change the map as one, and Writes are numbered in order. The driver
// replicates them in that order and tells Written when one is acknowledged.
//
// An answer leaves when every Write that was made before it has been written:
// nobody ever hears of a generation, an assignment or an offset that a new
// leader might not know. When a Write fails, its fate is unknown, so that
// nothing built on it can be trusted: the driver calls Unload, which answers
// everyone who waits with NOT_COORDINATOR, and begins anew from the replicated
// records. There is no other way back, hence no undo.
//
// # What must hold
//
//   - Nothing is told before it is written. A group's answer leaves after every write
//     made before it; a failed write ends the Coordinator, there is no undo
//     (TestNothingIsToldBeforeItIsWritten).
//   - A partition has one owner. consumerGroup.owner holds what members have and what
//     they have yet to give up; a new owner waits until the old one has said so, left
//     or been fenced (TestRandomConsumers, TestRandomMigration).
//   - One group's trouble is its own. A record that cannot be read, or that would be
//     written and could not be, puts its group out of service, not the slot
//     (TestADamagedGroup, FuzzAssignments); DeleteGroups removes a damaged one. Room
//     is taken before a group changes (group.room), so that no write is refused.
//
// # What is stored, and when
//
// A classic group is a record of its own and one for each member; an offset is
// a record. A generation (the group with all members that changed, and
// tombstones of those that are gone) is one Write, made when the join phase
// ends; the assignment is another, made when the leader has sent it. A member
// that leaves, and a static member whose id is replaced, are written at once,
// and so is that a rebalance has begun, so that a new leader goes on with it.
// What is not stored: ids that were given out and not used yet, members that
// wait for their first generation, and when a session was last heard of. They
// begin anew with a new leader, whose members join or beat again.
//
// # Offsets in transactions
//
// What TxnOffsetCommit brings is pending until EndTransaction commits or drops it, in
// one Write unless it is larger than one may be. Transactions are told apart by their
// producer and number. The newest number that has ended is remembered for an hour: a
// commit that was long under way would be pending for ever (TestRandomTransactions,
// TestPlantedTransactionBugs). A damaged group's transactions wait until it is deleted.
//
// # Where the classic protocol is not Kafka's
//
// Answers were compared with Kafka 4.3.1's, by scripts and by random calls.
// On purpose these differ:
//
//   - A generation is stored before it is told, not with its assignment only.
//   - A join or sync that is sent again while the first waits answers the first
//     with REBALANCE_IN_PROGRESS; Kafka never answers it.
//   - A join with an id that was given out and an instance id is a member that
//     is not known; Kafka's coordinator fails.
//   - An id that was given out and leaves does not rebalance a stable group.
//   - Which of several protocols wins a tie, and who leads when the leader goes,
//     is chance in Kafka: here the first by name, and who joined first.
//   - Names, numbers and sizes are bounded.
//
// # Where both protocols are not Kafka's
//
// Also on purpose:
//
//   - A heartbeat with an epoch to a group that is missing, or no consumer group any more, is
//     UNKNOWN_MEMBER_ID, so that the member joins again; Kafka says
//     GROUP_ID_NOT_FOUND. The same holds for a missing share or Streams group, and for a
//     member's commit to a missing group.
//   - A member whose heartbeat was UNKNOWN_MEMBER_ID cannot commit without an epoch until it
//     has joined again (fenced.go). Kafka takes that commit if the group is empty.
//   - A static member that names no id is UNKNOWN_MEMBER_ID, so that it joins again;
//     Kafka says FENCED_INSTANCE_ID, which ends librdkafka's consumers for good.
//   - A group upgraded to KIP-848 always gets a new epoch; a static member whose join
//     turns a group classic is told its generation, where Kafka says 0; classic
//     members are told to join for a due target while no member of the new protocol
//     beats.
//   - When a group changes its protocol, what its members really hold counts, with
//     what they claim to own; Kafka takes the last assignment or target for the truth.
//   - A late commit by topic name is judged as one by id is (KIP-1251).
//   - Offsets that a KIP-848 group uses do not expire when its last member leaves for
//     a moment, however long ago they were committed: their time begins anew when half
//     of it is over. Kafka counts from the commit.
//   - Topics that are missing from the view, and were not seen to be deleted, stay
//     with their members for up to 60 s: a missing row deletes nothing.
//   - Regular expressions are resolved at once, at most once a second; what takes more
//     than 0.1 s follows in steps.
//   - A member of the classic protocol in a consumer group cannot commit what another
//     member has (REBALANCE_IN_PROGRESS).
//   - A static member of KIP-848 that joins again with its own member id is let in:
//     its first answer was lost. Kafka says UNRELEASED_INSTANCE_ID.
//   - A sync while the coordinator loads is REBALANCE_IN_PROGRESS, a heartbeat no
//     error, as Kafka's old coordinator had it: Java's consumers end at anything else.
//
// # Share groups and Streams groups
//
// Both are a consumerGroup of another groupKind, and so have its epochs, sessions and steps
// towards the target. Of a share group only the members and topics are known here (share.go). A Streams
// group is assigned tasks (streams.go): an active task has one owner, and no process holds a task
// twice (TestRandomStreams, TestPlantedStreamsBugs).
//
// # Records
//
// Numbers are big-endian. A string is u32 length and bytes; an optional string
// is a byte 0, or a byte 1 and a string. Keys begin with the group, so that its
// records are neighbours, its own the first; Load takes them in that order.
//
//	key    u16 length of the group's name, name, u8 kind, rest
//	kind   1   classic group        rest: empty
//	kind   2   member of it         rest: the member's id
//	kind   3   committed offset     rest: topic's name, u32 partition
//	kind   4   pending offset       rest: topic's name, u32 partition, u64 producer id
//	kind   5   ended transaction    rest: u64 producer id; of no group: its name is empty
//	kind   16  consumer group       rest: empty
//	kind   17  member's profile     rest: the member's id
//	kind   18  member's target      rest: the member's id
//	kind   19  member's standing    rest: the member's id
//	kind   32 to 35  the same four of a share group
//	kind   36  its topics           rest: empty
//	kind   48 to 51  the same four of a Streams group
//	kind   52  its topology         rest: empty
//
// The first byte of each value is its version; versions above the newest that
// is known are refused, and so are kinds.
//
//	classic group, version 1
//	u8 version   u8 state   u32 generation   u64 since   string protocol type
//	string protocol   string leader's member id
//
//	  state  1 empty, 2 preparing a rebalance, 3 completing it, 4 stable
//	  since  when it came to that state, in ms; retention counts from it
//	  an empty protocol type, protocol or leader: none
//
//	member, version 1
//	u8 version   u64 order   optional string instance id   string client id
//	string client's host   u32 rebalance time-out   u32 session time-out
//	u32 n   n × ( string protocol   string metadata )   string assignment
//
//	  order  counts the members of the group as they joined, from 1
//	  time-outs are in ms; metadata and assignment are the clients' own
//
//	committed offset, version 1
//	u8 version   u64 offset   u32 leader epoch   u64 committed at   u64 expires at
//	16 bytes topic id   string metadata
//
//	  leader epoch  -1: not told       topic id  zeros: not known
//	  expires at    -1: by the retention of the cluster; times are in ms
//
//	pending offset, version 1
//	u8 version   u64 number   u64 order   u8 overtaken   committed offset, as above
//
//	  number     which of the producer's transactions will commit or drop it
//	  order      counts the group's pending offsets as they came
//	  overtaken  1: a newer offset was committed meanwhile, this one will be dropped
//
//	ended transaction, version 1
//	u8 version   u64 number   u64 at
//
//	  the newest of the producer that has ended in a group of this slot; at: in ms
//
// A consumer group (KIP-848) has a record of its own, and for each member its
// profile, what it has, and, unless that is empty, what it shall have. Whatever
// one call changes of a group is in one Write.
//
//	consumer group, version 1
//	u8 version   u32 group epoch   u32 target epoch   u64 hash of topics
//
//	  target epoch    the group epoch that the targets were computed for
//	  hash of topics  sum of the FNV-1a hashes of (16 bytes topic id, u32
//	                  partitions) of the subscribed topics, at the group epoch
//
//	profile, version 1
//	u8 version   string instance id   string rack   string client id
//	string client's host   u32 rebalance time-out   string assignor
//	string regular expression   u32 n   n × string topic   u8 classic
//	if classic: u32 session time-out   u32 n   n × ( string protocol   string metadata )
//
//	  an empty instance id, rack, assignor or expression: none; topics are sorted
//	  classic  1: the member uses the classic protocol (migrate.go), else 0; a
//	  last protocol "\x00has" is what it has of topics not in view (unknown_topics.go)
//
//	target, version 1
//	u8 version   u32 topics   topics × ( 16 bytes topic id   u32 n   n × u32 partition )
//
//	standing, version 1
//	u8 version   u8 state   u32 epoch   u32 previous epoch   assigned   revoking
//	assigned, revoking: u32 topics
//	topics × ( 16 bytes topic id   u32 n   n × ( u32 partition   u32 since ) )
//
//	  state     1 stable, 2 unrevoked, 3 unreleased (consumer.go)
//	  epoch     -2: a static member that is away
//	  revoking  what it is to give up and has not; others cannot have it
//	  since     the epoch from which on the member's commits count (KIP-1251)
//	  topics are sorted by id, partitions by number; a partition is in one list
//	  of one member at most, or loading fails
//
// A share group (KIP-932) has the same records under its own kinds. Its members have no
// instance id, expression or classic part, and several of them may have a partition.
// From feature level 8 on it has one more:
//
//	topics of a share group, version 1
//	u8 version   u32 n   n × ( 16 bytes topic id   u32 partitions )
//
//	  partitions  how many the topic had when the group began to read it
//
// So has a Streams group (KIP-1071), with tasks in place of partitions: the 16 bytes of a topic
// id are u8 role (1 active, 2 standby), 11 zeros and u32 index of the subtopology. Several
// members may have a standby. Its profiles name no topics, and two records go on:
//
//	Streams group, version 1
//	as a consumer group   u32 standbys   string member that asked for a shutdown
//
//	profile in a Streams group, version 1
//	as above   string process id   u32 topology epoch   optional string host
//	if host: u16 port   u32 n   n × ( string tag   string value )
//
//	topology, version 1
//	u8 version   the topology, as package topology draws it
package group
