// Package partition is the pure state machine of a shard: its partitions,
// producers and segment rows. Set implements shard.StateMachine, and answers
// many concurrent readers.
//
// It has no clock, no I/O, no goroutine and no randomness, and nothing in it
// depends on the order of a map: two Sets that apply the same entries have
// equal images, byte for byte.
//
// # The payload of an entry
//
// A payload is a sequence of items, without padding. Numbers are little endian.
//
//	item    0  u32  length of the body
//	        4  u8   kind
//	        5  u8   version: 1, of runs also 2
//	        6  u16  reserved, 0
//	        8  u32  number of the partition in this shard; 0 where there is none
//	       12  ...  body
//
//	kind    body
//	1 produce         one record batch v2, verbatim, stamped with its base offset
//	                  and leader epoch; a TailRef's Pos and Len name exactly these bytes
//	2 create          topic id 16 B, partition z, epoch base z, name s, config
//	3 delete          empty
//	4 config          topic id 16 B, revision z, config
//	5 delete records  offset z: the log start to be
//	6 producer ids    count z
//	7 tier segment    segment row (its id is ignored: apply assigns it)
//	8 run             run row, count v, count x run id v, fence row;
//	                  version 2: and names (0 to 64), which are garbage from then on
//	9 coordinator     slot v, after v, count v, count x record: key s, value;
//	  write           a value is 0 (the key is deleted), or its length + 1 (v)
//	                  and that many bytes
//	10 collected      up to index v, count v, count x index v that is spared, as the
//	                  difference from the one before
//	11 log starts     count v, count x: number of the partition v, as the difference
//	                  from the one before, offset z, freed bytes z
//	12 cleaned        count v, count x: number of the partition v, as the difference
//	                  from the one before, up to offset z, clean bytes z, freed bytes z
//	13 begin          producer id z, epoch z, number of the transaction v
//	  transaction
//	14 marker         one control batch (see Marker), verbatim and stamped as in kind 1
//	15 copy           one batch of another cluster's log, with its offset and epoch there
//	16 freeze         target v, epoch step z, count v, count x: topic id 16 B, partition z;
//	                  count v, count x slot v
//	17 adopt          source v, number of the move v, then to the end an image of the source
//	                  that has nothing but what moves
//	18 decide         target v, number v, give u8
//	19 conclude       source v, number v, given u8
//	20 forget topic   topic id 16 B
//	21 depart         target v, number v
//	22 expiry         of producers: milliseconds z
//	23 drop segments  count v, count x id v, as the difference from the one before
//	24 share          operation u8 (1 open, 2 store, 3 reset, 4 delete), share
//	25 close          token v; 0 opens the shard again
//
// A share is: group s, epoch (index v, position v), start offset z, spans count v: offsets
// since the span before, or since the start v, last offset minus first v, deliveries z (-1 finished).
//
// Within bodies: v is an unsigned varint, z a zigzag varint, s a length (v) and
// that many bytes. A config is a count (v) and that many pairs of s, by key
// ascending. Names are a count (v) and that many objects of the store: kind u8,
// shard v, term v, number v, random part u64. Rows are as package tiering/format
// draws them.
//
// Nothing in the payload checks itself but the batches, which carry Kafka's
// CRC32C of their own: the entry's descriptor has a CRC32C of the whole
// payload. The stamped fields of a batch lie outside its CRC; apply checks them
// against the state.
//
// An item of an unknown kind or a higher version stops the replica with
// ErrNewerVersion: an older binary cannot skip what changes the state. A change
// of a body takes a new version of its kind, and old versions stay readable
// for as long as logs may hold them. Commands are written in the lowest version that
// holds them; a leader proposes none that another broker may not know (see Version).
//
// # The image of a Set
//
//	0  4 B  "TCPI"
//	4  u8   version, 1 to 9
//	5  3 B  reserved, 0
//	8  ...  shard v, index v, term v, next partition v, next segment v, next run v,
//	        producer ids used z
//	        manifest    length v, then as package tiering/format draws it
//	        expiry      from version 7 on: of producers, milliseconds v; then the version v,
//	                    3 to 6, that holds for all below
//	        topics      count v, by id: id 16 B, revision z, name s, config
//	        partitions  count v, by number:
//	                    number v, topic v (its place in the list above), partition z,
//	                    epoch base z, log start z, tiered end z, log end z, cold bytes z,
//	                    epochs count v: epoch z, first offset z
//	                    from version 6 on: standing v (0 settled, 1 leaving, 2 arriving,
//	                      3 given, 4 departed), shard that it has departed to v, loans count v:
//	                      shard v, number there v, end z, tiered index v
//	                    producers count v, by id: id z, last time z, epoch z,
//	                      batches u8 (0 to 5; from version 5 on + 8 if any sequence may
//	                      come next, + 16 if it has had a transaction: its newest number v,
//	                      coordinator epoch of its last marker z, -1 for none), then for
//	                      each batch: first sequence z, last sequence z, offset z
//	                    open transactions count v, by producer: id z, first offset z or -1;
//	                      0 before version 5
//	                    ended transactions, from version 5 on: count v, by marker: producer
//	                      id z, first offset z, marker's offset z, last stable offset z,
//	                      aborted u8, number v (0 unless others take part in it too),
//	                      partitions v, groups v (0 if it was aborted); then of a former life
//	                      of the shard those never ended: count v: producer id z, first
//	                      offset z, last offset z
//	                    tail rows count v; if any: first offset z; then each as its
//	                      difference from the row before: index v, term v, position v,
//	                      length v, offset delta v, max timestamp z, epoch z
//	        entries     count v, of entries with rows in a tail: index v as the
//	                    difference from the one before, time z
//	        slots       from version 2 on: count v, by number: number v, writes v,
//	                    from version 6 on: standing v,
//	                    records count v, by key: key s, value s
//	        clock       from version 3 on: now z, time of the newest entry z
//	        garbage     from version 4 on: count v, of commits, the oldest first: index v
//	                    as the difference from the one before, time z, names
//	        trimmed     from version 4 on: count v, of partitions of which one of these is
//	                    not 0, by number: number v as the difference from the one before,
//	                    cold bytes count from offset z, cleaned up to offset z, clean bytes z
//	        moves       from version 6 on: number of the last freeze v; shard v and number v of
//	                    the move that leaves, and of the one that arrives; epoch step z; the
//	                    last moves given, then those adopted: count v, by shard: shard v, number v
//	        shares      from version 8 on: count v, of partitions that have some, by number:
//	                    number v as the difference from the one before, count v, shares by group
//	        closed      from version 9 on: token v
//	   u32  CRC32C of everything before
//
// An image is written in the lowest version that holds the state: version 9 while the shard is closed,
// else version 8 while a share
// group has state in the shard, else version 7 while
// producers expire after another time than ProducerExpiryMilli, else version 6 once the shard
// has taken part in a move, else version 5 once a
// transaction has begun or ended in the shard, else version 4 if there is garbage, a trimmed partition or a run that tells its bytes, else version 3. A state that began before version
// 3 has no clock (see clock) until an item comes that only newer binaries know (a run
// of version 2, or kind 10 and above): until then it is written as version 2 once a
// coordinator slot has been written to, before that as version 1. A newer version is refused with ErrNewerVersion. High watermarks are not in
// the image: they follow from the rows and the shard's acknowledgement bound.
//
// # Coordinator slots
//
// Group coordinators keep their state in slots: maps from keys to values that
// change by whole writes. Each write names the number of the write that it was
// made upon, and is refused if that is not the newest one, at Prepare (counting
// what is in flight) and again at apply. So whatever becomes of a proposal, the
// records of a slot are what its writes 1 to n say, without a hole, and two
// coordinators of one slot cannot both be believed. Slots have no data in the
// object store: an entry with nothing but coordinator writes can be trimmed as
// soon as a snapshot covers it.
//
// # Share groups
//
// A partition keeps for each share group a start offset, and the spans beyond it that are
// finished or have failed deliveries. Package delivery decides them. Whoever opens a share
// fences all earlier writers, so a machine that has missed a change of leader, a move or a
// reset stores nothing. When a restore shortens the log, the shares are cut to its end.
//
// # Moves
//
// Partitions and slots go to another shard by five commands, which package ingest/move proposes.
// In the source Freeze ends their changes, Decide gives them away or keeps them, and Depart drops
// what was given; in the target Adopt takes a copy that nobody sees, and Conclude shows or drops it.
// Producers, open transactions and shares go along; records do not.
// Of a partition that was given away its number and its
// bounds stay, so that the directory keeps its objects, and it is never made anew here.
//
// # What deletion gives up, and when
//
// A log start moves first, by DeleteRecords or by MoveLogStarts for many partitions at
// once; rows below it leave the tail at once. A deleted partition gives up all that the
// state has of it. What both have in the store is dead from then on, but stays in its
// objects until their runs are written anew: runs name partitions by number, and a
// number is never used again, so that nothing of it can show in a topic that is made
// under the old name. The commit of the new run names the objects that nothing refers
// to any more; they wait in the state, and in every image, until Collected says that
// they are gone.
//
// # How a producer's batches are checked
//
// As Kafka 4 does (storage's ProducerAppendInfo and ProducerStateEntry): five
// batches per producer are remembered; a batch with exactly the sequences of one of
// them is a duplicate and gets the original offset. A producer of whom the
// partition knows nothing may begin at any sequence, since its state may have
// expired while it was idle, or given way to others (ProducersMax). A leader that had to drop a new producer's first
// batch remembers its sequence until it comes back, so that the second one does
// not slip in before it. Nor does one that its connection has sent behind another without
// an outcome (Produce.Follows). A Pipelined producer's first gap is refused once (overtaking.go).
// A transactional batch is a duplicate only of one in its own transaction
// (reused_sequence.go).
//
// # Transactions
//
// A producer's transaction has a number, which its coordinator has raised when it began:
// producer id and number name it for ever. A partition takes transactional batches into
// an open transaction only. It is opened by BeginTransaction, which the partition's leader
// proposes once the coordinator has said that the partition takes part, and ended by
// EndTransaction, whose marker is the last that it has here. The newest number stays with
// the producer, and no number begins or ends twice: so neither a late command nor a
// repeated one does harm, whoever sends it.
//
// An open transaction holds back the last stable offset, until its marker is below the
// high watermark; it never holds back sealing. A sealed range has the aborted transactions
// whose markers are in it, and those that are open at its end; the state has the aborted
// ones whose markers are in the tail, and forgets them when those are in the store.
//
// Whoever has a transaction open is not forgotten, however long it is silent. So there is
// a bound for them: MaxOpenTransactions, MaxOpenInShard. Only Prepare asks for it.
//
// # Copies
//
// A mirrored partition begins with batches of another cluster (Copy). Their leader epochs
// lie below the epoch base that the topic's config names, the partition's own above, and
// epochs never fall: so no copy follows a batch that was written here, and a topic without
// such a base takes none. Of their producers nothing is remembered but open transactions,
// which begin with their first batch and end with the other cluster's marker.
package partition
