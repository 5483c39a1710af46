// Package survivor rebuilds shards that have lost their majority for good, from the one
// replica that a stopped broker has of each (`thermocline shard recover`).
//
// Look changes nothing that lasts. It finds the shards, by the bucket's newest cut if a
// re-formed etcd is behind that, replays their logs, and reads the records of their in-sync
// sets (package insync) and the broker's leases (package lease). Carry then takes three steps, each for all shards:
//
//  1. It claims the shard, which fences its former leaders, and reads the record in force
//     again. Only now is the proof final.
//  2. It makes the replica the only voter of a new incarnation (shard.Remains).
//  3. It writes that into the metadata, from which the controller adds replicas again.
//
// The broker must not run between the first step and the last; whatever cuts them off,
// Look and Carry may be repeated.
//
// # Without a proof
//
// A replica that had left the in-sync set may be behind the object store. Then the shard
// goes on from what the store has, as in a restore: else its segments would be taken for
// orphans, and deleted. The same holds for a data directory that the store shows to be an older
// copy, and for a log whose state refers to objects that have been deleted since.
//
// A coordinator may then be behind its participants, which would refuse the epochs and numbers that
// it gives out, or ahead of them. So all transactional ids of the rebuilt shards get new producer ids,
// and what the former ones have open there is ended: committed if that is known to be decided, else
// aborted. Unlike after a restore, a transaction may have lost a part and keep the others.
//
// Offsets that groups of the rebuilt shards had committed beyond a partition's end are set to that end.
// Their consumers must join again, and so go back to those offsets.
//
// Moves are brought in line by their intents in the bucket (package move):
// a source that may have lost its decision
// asks the target once both run, and a target that has lost its copy takes the source's again.
//
// Damage to the log costs the proof only if the entry has records that the store lacks, or
// follows both the replica's snapshot and the bucket's newest. Then the log is given up from
// that entry on, or as a whole if its own snapshot is past it.
//
// # Those that come back
//
// A replica of the former incarnation is heard by nobody, and hears nobody, of the new one
// (shard.LaterIncarnation). Its broker drops it on seeing the shard's row, and is filled
// anew. Brokers that come back with a majority of the former embedded etcd see no such
// row: their members wait (embedded.Superseded), or they find the claim in the store, and end
// (CheckStart, insync.Keeper).
package survivor
