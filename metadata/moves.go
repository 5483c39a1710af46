package metadata

import (
	"context"
	"fmt"
	"maps"
	"slices"
)

// movesVersion is the Broker.StateVersion from which on brokers know of moves.
const movesVersion = 4

// KnowsMoves tells whether the broker can take part in moves of replicas and partitions.
func (b *Broker) KnowsMoves() bool { return b.StateVersion >= movesVersion }

// KnowMoves tells whether partitions may be moved: every broker that is alive,
// or may come back to its replicas, knows how.
func (c *Cluster) KnowMoves() bool {
	return !slices.ContainsFunc(slices.Concat(c.Brokers, c.Readers), func(b *Broker) bool {
		return !b.KnowsMoves() && (b.Alive || len(c.Replicas(b.Replica)) > 0)
	})
}

// Balancing is what the rows say of the spreading of work over the brokers. Its maps are
// replaced, never changed.
type Balancing struct {
	// Moves are those under way, by their target: a shard takes one at a time.
	Moves map[ShardID]Move
	// Loads are what the shards' leaders have last said.
	Loads map[ShardID]Load
	// Balanced is zero before the controller has written it.
	Balanced Balanced
}

// MovePhase is how far a Move has come.
type MovePhase string

// The phases, in order; package ingest/move says who writes them.
const (
	MoveAsked  MovePhase = "asked"
	MoveGiven  MovePhase = "given"
	MoveStored MovePhase = "stored"
	MoveDone   MovePhase = "done"
)

// Move is the row that keeps two shards from other moves until the bucket knows of theirs. It
// decides nothing: that is in the source's log.
type Move struct {
	From  ShardID   `json:"from"`
	To    ShardID   `json:"to"`
	Phase MovePhase `json:"phase"`
	// Number is the move's among those of its source, from MoveGiven on.
	Number uint64 `json:"number,omitempty"`
	// Incarnation is that of the source when the move began.
	Incarnation uint32 `json:"incarnation,omitempty"`
	// Revision is that of the row; 0 for one that is not written yet.
	Revision int64 `json:"-"`
}

// EpochMayFall tells that a partition's shard was rebuilt during a move that may have given it away.
// That shard's term has leapt far beyond the leader epoch that the partition has in the target, and
// clients ignore a leader whose epoch is lower than one that they have heard (KIP-320).
func (c *Cluster) EpochMayFall(t *Topic, partition int32) bool {
	move, ok := c.Moves[t.Wanted[partition]]
	if !ok || move.From != t.ShardOf(partition) {
		return false
	}
	source := c.Shard(move.From)
	return source != nil && source.Incarnation != move.Incarnation
}

// Load is how busy a shard is.
type Load struct {
	// BytesPerSecond are taken in, in the mean of some minutes.
	BytesPerSecond int64 `json:"bytes_per_second"`
	// Partitions is told only when the controller needs it, since every broker watches these rows.
	Partitions *PartitionLoads `json:"partitions,omitempty"`
}

// PartitionLoads is what a shard's partitions have taken in lately, in bytes a second.
type PartitionLoads struct {
	// GrownFrom is what Balanced.Shards was then.
	GrownFrom int `json:"grown_from"`
	// Request is what Balanced.Pending was then.
	Request string `json:"request,omitempty"`
	// Busy has the busiest ones, by topic and partition. Rest is the sum of all others.
	Busy map[string]map[int32]int64 `json:"busy,omitempty"`
	Rest int64                      `json:"rest,omitempty"`
}

// Grown tells whether shards have been added since partitions were last spread.
func (c *Cluster) Grown() bool {
	shards := 0
	for _, s := range c.Shards {
		if !s.Pinned {
			shards++
		}
	}
	return c.Balanced.Shards != 0 && shards > c.Balanced.Shards
}

// PartitionLoads is what a shard's leader has told for the next spreading of partitions, or nil.
func (c *Cluster) PartitionLoads(id ShardID) *PartitionLoads {
	if told := c.Loads[id].Partitions; told.AreFor(c.Balanced) {
		return told
	}
	return nil
}

// AreFor tells whether these loads were told for the spreading that follows b. l may be nil.
func (l *PartitionLoads) AreFor(b Balanced) bool {
	return l != nil && l.GrownFrom == b.Shards && l.Request == b.Pending
}

// NeedsLoads tells whether partitions are about to be spread, so that leaders are to tell their loads.
func (c *Cluster) NeedsLoads() bool { return c.Grown() || c.Balanced.Pending != "" }

// Balanced says what partitions were last spread for.
type Balanced struct {
	// Shards is how many there were, without the pinned ones.
	Shards int `json:"shards"`
	// Request is the value that the setting cluster.balance.request had.
	Request string `json:"request,omitempty"`
	// Pending is a newer value of it, for which the controller waits for the partitions' loads.
	Pending string `json:"pending,omitempty"`
}

// valueRow is a JSON row that holds one value.
type valueRow[T any] struct {
	V     int `json:"v"`
	Value T   `json:"value"`
}

func moveKey(to ShardID) string { return fmt.Sprintf("%s%010d", prefixMoves, to) }
func loadKey(s ShardID) string  { return fmt.Sprintf("%s%010d", prefixLoads, s) }

func writeValue(ctx context.Context, s Store, key string, value any, guards ...Guard) error {
	if _, err := s.Commit(ctx, Txn{Guards: guards, Writes: []Write{{Key: key, Value: encodeJSON(valueRow[any]{jsonVersion, value})}}}); err != nil {
		return fmt.Errorf("row %s: %w", key, err)
	}
	return nil
}

// BeginMove makes a move's row. ErrFenced: one of the two shards is the target of another.
func BeginMove(ctx context.Context, s Store, from *Shard, to ShardID) error {
	move := Move{From: from.ID, To: to, Phase: MoveAsked, Incarnation: from.Incarnation}
	return writeValue(ctx, s, moveKey(to), move, Guard{Key: moveKey(from.ID)}, Guard{Key: moveKey(to)})
}

// WriteMove writes a move's row. ErrFenced: that is not of m.Revision any more.
func WriteMove(ctx context.Context, s Store, m Move) error {
	return writeValue(ctx, s, moveKey(m.To), m, Guard{Key: moveKey(m.To), Revision: m.Revision})
}

// DeleteMove removes a move's row. ErrFenced: that is not of m.Revision any more.
func DeleteMove(ctx context.Context, s Store, m Move) error {
	key := moveKey(m.To)
	if _, err := s.Commit(ctx, Txn{Guards: []Guard{{Key: key, Revision: m.Revision}}, Writes: []Write{{Key: key, Delete: true}}}); err != nil {
		return fmt.Errorf("row %s: %w", key, err)
	}
	return nil
}

// WriteLoad tells how busy a shard is. Callers limit the rate.
func WriteLoad(ctx context.Context, s Store, shard ShardID, l Load) error {
	return writeValue(ctx, s, loadKey(shard), l)
}

// WriteBalanced says what partitions have been spread for. ErrFenced: no longer controller.
func WriteBalanced(ctx context.Context, s Store, fence Guard, b Balanced) error {
	return writeValue(ctx, s, keyBalanced, b, fence)
}

// keys names the rows that b is made of.
func (b *Balancing) keys() (keys []string) {
	for id := range b.Moves {
		keys = append(keys, moveKey(id))
	}
	for id := range b.Loads {
		keys = append(keys, loadKey(id))
	}
	if b.Balanced != (Balanced{}) {
		keys = append(keys, keyBalanced)
	}
	return keys
}

// apply takes one row in.
func (b *Balancing) apply(kind string, c *Change) error {
	switch kind {
	case prefixMoves:
		return applyByShard(&b.Moves, c, Move{Revision: c.Row.Modified})
	case prefixLoads:
		return applyByShard(&b.Loads, c, Load{})
	}
	var row valueRow[Balanced]
	if !c.Deleted {
		if err := decodeJSON(c.Row, &row); err != nil {
			return err
		}
	}
	b.Balanced = row.Value
	return nil
}

// applyByShard replaces a map by one with a change, which is decoded over blank.
func applyByShard[T any](rows *map[ShardID]T, c *Change, blank T) error {
	id, err := keyNumber(c.Row.Key, kindOf(c.Row.Key), 32)
	row := valueRow[T]{Value: blank}
	if err == nil && !c.Deleted {
		err = decodeJSON(c.Row, &row)
	}
	if err != nil {
		return err
	}
	next := maps.Collect(maps.All(*rows))
	if next[ShardID(id)] = row.Value; c.Deleted {
		delete(next, ShardID(id))
	}
	*rows = next
	return nil
}
