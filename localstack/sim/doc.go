// Package sim runs whole shards in one goroutine: three nodes with the real
// log on a crashable memory file system, the real shard core, the real
// partition state, messages through the transport's frame codec, and tiering
// commits against a store in memory. Time is virtual; the network, the disks,
// the clocks, crashes and clients are events drawn from one seed, so that a
// seed is a run.
//
// After each event checkers compare what the replicas and the clients see with
// one model of the truth (model.go), built from the entries that any replica
// applies first. A violation names its checker. Planted bugs show that each checker
// can fire: mistakes of what surrounds a core (Around), of the core itself
// and of the other parts (each package's planted.go).
//
// Beside producers and readers there are coordinators: two for the one slot of
// each shard, each believing that the slot is its own (slots.go). What one has
// loaded and not read again must never hide what the other has written.
//
// With Options.Transactions the coordinators of transactions run too (txn.Coordinator, in a
// slot of each shard): markers travel to the partitions of all shards, and producers commit,
// abort, fall silent and are replaced while they go on. No transaction may be torn, lost or
// doubled, or hold readers up in the end, and readers of committed records, who apply the
// lists of aborted transactions as clients do, see just these (committed.go). Transactions
// also commit offsets of groups (group.Coordinator), which must share their fate (offsets.go).
//
// With Options.Moves each leader runs a move.Mover, as a coroutine (tasks.go), and partitions and
// slots go back and forth beneath all of the above but survivors and the deletion of objects.
// Questions between leaders are lost, late and doubled, views lag, etcd goes away, and leaders
// are hit as they commit a step (moves.go). Restores in the middle of a move, and a third shard,
// are in the tests of ingest/move.
//
// With Options.InSync leaders keep in-sync sets, and at every moment each replica that the
// record in force names must hold all that is acknowledged (insync.go); with
// Options.Survivor shards are rebuilt from one disk in the end (survivor.go). With Options.Leases
// that holds only under the replica's lease, and two nodes must serve without the store (leases.go).
//
// With Options.Memory a batch that was acknowledged from memory must outlive one failure (memory.go).
//
// With Options.Shares workers acquire and acknowledge records at leaders that run delivery.Machine. No
// accepted record may come again, none may be skipped, and in the end all are finished (shares.go).
//
// With Options.Rollback one or two disks at a time go back to earlier copies (rollback.go), and each node
// runs a witness.Machine (witness.go). No log may be elected that lacks what was acknowledged (promise.go),
// and a living majority that has it all must write (majority.go).
//
// # Fault atlas
//
// Faults never destroy more than the design promises to survive: a crash loses
// what one node had not synced (any mixture of its unsynced blocks), never what
// it had; any number of nodes may crash at once, none loses its disk; payloads
// may be damaged in transit, and at rest with Options.Rot (rot.go); clocks run at 0.8 to 1.25 of the
// true speed and are off by up to two seconds.
//
// # Determinism
//
// Raft draws its election timeouts from crypto/rand: Run replaces rand.Reader
// by the seed's own source while it runs, so only one run may be under way in a
// process.
//
// So a change that is to change nothing can be seen to change nothing: a run's hash is
// over every event, and must be the same before and after.
//
//	go test ./localstack/sim -run 'TestSeeds$' -v -args -sim.seeds=40 -sim.step=1 -sim.hash | grep -o 'seed.*hash.*' >before
package sim
