package move

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/metadata"
)

const (
	// topicsMax bounds the topics of one move: their rows are written one by one while writers wait.
	topicsMax = 32
	// partitionBytes and producerBytes are more than each takes in a parcel.
	partitionBytes, producerBytes = 1 << 10, 160
	// Before a freeze the shard is sealed until that takes less than sealQuick, sealsMax times at
	// most: what comes in meanwhile is sealed while writers wait.
	sealQuick = 200 * time.Millisecond
	sealsMax  = 8
)

// Look compares the shard with the topics' rows: it mends those that name it for partitions that
// have left, and begins a move if any are wanted elsewhere. again: there is more to do, even if no
// row changes. Its work follows the number of topics.
func (m *Mover) Look(ctx context.Context) (again bool, err error) {
	if m.frozen.Number != 0 {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, stepMax)
	defer cancel()
	if err := errors.Join(m.forward(ctx), m.forgetDeleted(ctx)); err != nil {
		return true, err
	}
	targets, err := m.targets(ctx)
	if len(targets) == 0 || err != nil {
		return err != nil, err
	}
	// A target that is sealing for a move of its own would keep frozen partitions waiting.
	c, busy := m.View.Cluster(), map[metadata.ShardID]bool{}
	for _, row := range c.Moves {
		if busy[row.To] = true; row.Phase != metadata.MoveKept {
			busy[row.From] = true
		}
	}
	targets = slices.DeleteFunc(targets, func(id metadata.ShardID) bool { return busy[id] || c.Shard(id) == nil })
	if len(targets) == 0 || busy[m.ID] || !c.KnowMoves() || m.Now().Before(m.restUntil) {
		return true, nil
	}
	next, _ := slices.BinarySearch(targets, m.last+1)
	m.last, m.since = targets[next%len(targets)], m.Now()
	return true, m.tell(ctx, metadata.Move{From: m.ID, To: m.last}, metadata.MoveAsked)
}

// targets lists the shards in which partitions of this one are wanted, ascending. It cancels the
// moves of a topic that has become a compacted one.
func (m *Mover) targets(ctx context.Context) ([]metadata.ShardID, error) {
	found := map[metadata.ShardID]bool{}
	for _, t := range m.View.Topics() {
		if len(t.Wanted) > 0 && !m.Movable(t) {
			m.Logger.Warn("partitions of a compacted topic do not move", "topic", t.Name)
			if _, err := metadata.UpdateTopic(ctx, m.Store, t.Name, func(now *metadata.Topic) error { now.Wanted = nil; return nil }); err != nil {
				return nil, err
			}
			continue
		}
		for p, to := range t.Wanted {
			if t.Shards[p] == m.ID {
				found[to] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(found)), nil
}

// send takes the source's next step.
func (m *Mover) send(ctx context.Context, row metadata.Move) error {
	named := partition.Transfer{Shard: uint32(row.To), Number: row.Number}
	switch row.Phase {
	case metadata.MoveAsked:
		if m.Now().Sub(m.since) > answerMax {
			m.fail(row.To, errors.New("that shard does not answer"))
			return metadata.DeleteMove(ctx, m.Store, row)
		}
	case metadata.MoveReady:
		// A restore looks for the segments of the shards that its cut knows.
		if target := m.View.Cluster().Shard(row.To); m.frozen.Number != 0 || target != nil && m.View.Cuts().Revision < target.Revision {
			return nil
		}
		if err := m.offer(ctx, row); err != nil {
			m.fail(row.To, err)
			return errors.Join(err, m.thaw(ctx), metadata.DeleteMove(ctx, m.Store, row))
		}
	case metadata.MoveOffered:
		if named != m.frozen {
			return metadata.DeleteMove(ctx, m.Store, row)
		}
	case metadata.MoveAdopted:
		return m.decide(ctx, row, named)
	case metadata.MoveGiven:
		if err := m.forward(ctx); err != nil {
			return err
		}
		if err := m.Shard.Archive(ctx); err != nil {
			return err
		}
		return m.tell(ctx, row, metadata.MovePlaced)
	case metadata.MoveDone:
		if m.View.Cuts().Revision >= row.Revision {
			return metadata.DeleteMove(ctx, m.Store, row)
		}
	}
	return nil
}

// offer freezes what is wanted in the target, and brings it into the bucket.
func (m *Mover) offer(ctx context.Context, row metadata.Move) error {
	for range sealsMax {
		began := m.Now()
		if err := m.Shard.Seal(ctx); err != nil {
			return err
		}
		if m.Now().Sub(began) < sealQuick {
			break
		}
	}
	freeze := m.choose(row.To)
	if len(freeze.Keys) == 0 {
		return fmt.Errorf("none is wanted there any more, or each has more state than the %d MiB that a move carries", partition.MaxParcel>>20)
	}
	freeze.EpochStep = int32(int64(m.Shard.State().Status().Term)-int64(row.Term)) + partition.EpochMargin

	m.since = m.Now()
	ctx, cancel := context.WithTimeout(ctx, frozenMax)
	defer cancel()
	number, err := m.Shard.Commit(ctx, freeze)
	if err != nil {
		return err
	}
	if err := m.Shard.Seal(ctx); err != nil {
		return err
	}
	if err := m.Shard.Archive(ctx); err != nil {
		return err
	}
	row.Number = number.(uint64)
	if err := m.tell(ctx, row, metadata.MoveOffered); err != nil {
		return err
	}
	m.frozen = partition.Transfer{Shard: freeze.To, Number: row.Number}
	return nil
}

// choose picks as many of the partitions that are wanted in a shard as one move carries.
func (m *Mover) choose(to metadata.ShardID) *partition.Freeze {
	state, f := m.Shard.State(), &partition.Freeze{To: uint32(to)}
	room, topics := int64(partition.MaxParcel), 0
	for _, t := range m.View.Topics() {
		if len(t.Wanted) == 0 || topics == topicsMax || !m.Movable(t) {
			continue
		}
		before := len(f.Keys)
		for _, p := range slices.Sorted(maps.Keys(t.Wanted)) {
			k := partition.Key{Topic: t.ID, Partition: p}
			if t.Wanted[p] != to || t.Shards[p] != m.ID || len(f.Keys) == partition.MaxMoves {
				continue
			}
			var slots []uint32
			size := int64(partitionBytes + producerBytes*len(state.Producers(k)))
			if t.HasSlots() {
				slots = []uint32{uint32(p), journal.FirstTransactions + uint32(p)}
				size += state.Slot(slots[0]).Bytes() + state.Slot(slots[1]).Bytes()
			}
			if v, ok := state.View(k); ok && size <= room && len(v.Loans) < partition.MaxLoans {
				f.Keys, f.Slots, room = append(f.Keys, k), append(f.Slots, slots...), room-size
			}
		}
		if len(f.Keys) > before {
			topics++
		}
	}
	return f
}

// decide answers a target that has adopted a move: by the log, whatever this leader believes.
func (m *Mover) decide(ctx context.Context, row metadata.Move, named partition.Transfer) error {
	given, err := m.Shard.Commit(ctx, &partition.Decide{Transfer: named, Give: named == m.frozen})
	if err != nil {
		return err
	}
	if !given.(bool) {
		return m.tell(ctx, row, metadata.MoveKept)
	}
	if named == m.frozen {
		m.Logger.Info("partitions have moved", "to", row.To, "frozen", m.Now().Sub(m.since).Round(time.Millisecond))
		m.frozen, m.rest = partition.Transfer{}, 0
	}
	return m.tell(ctx, row, metadata.MoveGiven)
}

// thaw keeps what is frozen, unless this leader has offered it and may still hope for an answer.
func (m *Mover) thaw(ctx context.Context) error {
	out, _ := m.moves.Pending()
	if out.Number != 0 && out == m.frozen {
		to := metadata.ShardID(out.Shard)
		if m.View.Cluster().Moves[to].From == m.ID && m.Now().Sub(m.since) < frozenMax {
			return nil
		}
		m.fail(to, fmt.Errorf("that shard has refused them, or not taken them within %v", frozenMax))
	}
	if m.frozen = (partition.Transfer{}); out.Number == 0 {
		return nil
	}
	_, err := m.Shard.Commit(ctx, &partition.Decide{Transfer: out})
	return err
}

// fail puts the next move off: each try keeps writers waiting.
func (m *Mover) fail(to metadata.ShardID, why error) {
	m.rest = min(max(2*m.rest, restMin), restMax)
	m.restUntil = m.Now().Add(m.rest)
	m.Logger.Warn("partitions that are to move stay for now", "to", to, "again in", m.rest, "error", why)
}
