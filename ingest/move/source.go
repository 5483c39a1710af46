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
	// topicsMax bounds the topics of one move: their rows are written one by one.
	topicsMax = 1024
	// partitionBytes and producerBytes are more than each takes in a parcel.
	partitionBytes, producerBytes = 1 << 10, 160
	// Before a freeze the shard is sealed until that takes less than sealQuick, sealsMax times at
	// most: what comes in meanwhile is sealed while writers wait.
	sealQuick = 200 * time.Millisecond
	sealsMax  = 8
	// sealFrozen is how long writers wait for a store that has just gone; longer after each failure,
	// in case that it is merely slow.
	sealFrozen = 2 * time.Second
)

// Look compares the shard with the topics' rows: it mends those that name it for partitions that
// have left, and makes a move if any are wanted elsewhere. again: there is more to do, even if no
// row changes. Its work follows the number of topics.
func (m *Mover) Look(ctx context.Context) (again bool, err error) {
	if out, _ := m.moves.Pending(); out.Number != 0 {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, stepMax)
	defer cancel()
	if err := errors.Join(m.forward(ctx, m.departed), m.forgetDeleted(ctx)); err != nil {
		return true, err
	}
	targets, err := m.targets(ctx)
	if len(targets) == 0 || err != nil {
		return err != nil, err
	}
	c, busy := m.View.Cluster(), map[metadata.ShardID]bool{}
	for _, row := range c.Moves {
		busy[row.From], busy[row.To] = true, true
	}
	targets = slices.DeleteFunc(targets, func(id metadata.ShardID) bool {
		// A restore looks for the segments of the shards that its cut knows.
		return busy[id] || c.Shard(id) == nil || m.View.Cuts().Revision < c.Shard(id).Revision
	})
	if len(targets) == 0 || busy[m.ID] || !c.KnowMoves() || m.Now().Before(m.restUntil) || !m.Pace.take(m.Now()) {
		return true, nil
	}
	next, _ := slices.BinarySearch(targets, m.last+1)
	m.last = targets[next%len(targets)]
	frozen, err := m.move(ctx, m.last)
	m.Stats.FrozenNanos.Add(int64(frozen))
	if m.Now().Sub(m.written) > idleAfter && m.Shard.State().Stats().Batches == m.batches {
		frozen = 0
	}
	m.Pace.release(m.Now(), frozen)
	if err != nil && !errors.Is(err, metadata.ErrFenced) {
		m.fail(m.last, err)
	}
	return true, err
}

// targets lists the shards in which partitions of this one are wanted, ascending. It cancels the
// moves of a topic that has become a mirror.
func (m *Mover) targets(ctx context.Context) ([]metadata.ShardID, error) {
	found := map[metadata.ShardID]bool{}
	for _, t := range m.View.Topics() {
		if len(t.Wanted) > 0 && !m.Movable(t) {
			m.Logger.Warn("partitions of a mirror do not move", "topic", t.Name)
			if _, err := metadata.UpdateTopic(ctx, m.Store, t.Name, func(now *metadata.Topic) error { now.Wanted = nil; return nil }); err != nil {
				return nil, err
			}
			continue
		}
		for p, to := range t.Wanted {
			if t.Stored().Shards[p] == m.ID {
				found[to] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(found)), nil
}

// move gives a shard what is wanted there, and tells for how long that was frozen.
func (m *Mover) move(ctx context.Context, to metadata.ShardID) (frozen time.Duration, err error) {
	freeze, err := m.prepare(ctx, to)
	if err != nil {
		return 0, err
	}
	began := m.Now()
	refusal := m.handOver(ctx, freeze)
	given := false
	if out, _ := m.moves.Pending(); out.Number != 0 {
		given, err = m.resolve(ctx, out, refusal == nil)
	}
	if !given {
		return m.Now().Sub(began), errors.Join(refusal, err)
	}
	frozen, m.rest = m.served.Sub(began), 0
	m.Stats.Given.Add(1)
	m.Stats.Partitions.Add(int64(len(freeze.Keys)))
	m.Logger.Info("partitions have moved", "to", to, "partitions", len(freeze.Keys), "frozen", frozen.Round(time.Millisecond))
	return frozen, nil // a target that has not heard yet is told by the next Step
}

// prepare does all that can be done while writers go on.
func (m *Mover) prepare(ctx context.Context, to metadata.ShardID) (*partition.Freeze, error) {
	freeze := m.choose(to) // before the row is made: that shows that a cut has their last moves
	if len(freeze.Keys) == 0 {
		return nil, fmt.Errorf("none is wanted there any more, or each has more state than the %d MiB that a move carries", partition.MaxParcel>>20)
	}
	if err := metadata.BeginMove(ctx, m.Store, m.ID, to); err != nil {
		return nil, err
	}
	if err := m.Shard.Archive(ctx); err != nil {
		return nil, err
	}
	for range sealsMax {
		began := m.Now()
		if err := m.Shard.Seal(ctx); err != nil {
			return nil, err
		}
		if m.Now().Sub(began) < sealQuick {
			break
		}
	}
	target, err := m.ask(ctx, partition.Transfer{Shard: freeze.To}, Question{Kind: Greet})
	if err == nil && !target.Yes {
		err = errors.New("that shard waits for the end of another move")
	}
	freeze.EpochStep = int32(int64(m.Shard.State().Status().Term)-int64(target.Term)) + partition.EpochMargin
	return freeze, err
}

// handOver freezes partitions, and has the target adopt them.
func (m *Mover) handOver(ctx context.Context, freeze *partition.Freeze) error {
	ctx, cancel := context.WithTimeout(ctx, frozenMax)
	defer cancel()
	number, err := m.Shard.Commit(ctx, freeze)
	if err != nil {
		return err
	}
	unsealed := func(k partition.Key) bool {
		v, _ := m.Shard.State().View(k)
		return v.HotBytes > 0
	}
	if slices.ContainsFunc(freeze.Keys, unsealed) {
		ctx, cancel := context.WithTimeout(ctx, sealFrozen+m.rest)
		defer cancel()
		if err := m.Shard.Seal(ctx); err != nil {
			return err
		}
	}
	return m.offer(ctx, partition.Transfer{Shard: freeze.To, Number: number.(uint64)})
}

// offer sends the target a copy of what is frozen.
func (m *Mover) offer(ctx context.Context, out partition.Transfer) error {
	parcel, err := m.moves.Parcel(out)
	for at := 0; at < len(parcel) && err == nil; at += pieceMax {
		var a Answer
		a, err = m.ask(ctx, out, Question{Kind: Offer, At: at, Size: len(parcel), Piece: parcel[at:min(at+pieceMax, len(parcel))]})
		if err == nil && !a.Yes {
			err = errors.New("that shard refuses them: its leader's log says why")
		}
	}
	return err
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
			if t.Wanted[p] != to || t.Stored().Shards[p] != m.ID || len(f.Keys) == partition.MaxMoves {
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

// fail puts the next move off: each try keeps writers waiting.
func (m *Mover) fail(to metadata.ShardID, why error) {
	m.Stats.Failed.Add(1)
	m.rest = min(max(2*m.rest, restMin), restMax)
	m.restUntil = m.Now().Add(m.rest)
	m.Logger.Warn("partitions that are to move stay for now", "to", to, "again in", m.rest, "error", why)
}
