package move

import (
	"bytes"
	"cmp"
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
	// epochMax is the highest leader epoch with which a partition moves: the rest is for elections.
	epochMax = 3 << 29
	// sealFrozen is how long writers wait for a store that has just gone; longer if it was slow
	// just before, and after each failure, in case that it is merely slow.
	sealFrozen = 2 * time.Second
)

// Look compares the shard with the topics' rows: it mends those that name it for partitions that
// have left, and makes a move if any are wanted elsewhere. again: there is more to do, even if no
// row changes. Its work follows the number of topics.
func (m *Mover) Look(ctx context.Context) (again bool, err error) {
	if out, _ := m.moves.Pending(); out.Number != 0 {
		return true, nil
	}

	// A closed shard refuses the freeze. The try would still cause a checkpoint, which holds up the promotion.
	if partition.ClosedFor(m.Shard.State()) != 0 {
		return true, nil
	}

	ctx, cancel := context.WithTimeout(ctx, stepMax)
	defer cancel()
	if err := errors.Join(m.forward(ctx, m.departed), m.forgetDeleted(ctx)); err != nil {
		return true, err
	}
	targets, err := m.targets(ctx)
	if err != nil {
		return true, err
	}
	if len(targets) == 0 {
		m.last = 0 // The next moves begin with the newest shard again.
		return false, nil
	}
	c, busy := m.View.Cluster(), map[metadata.ShardID]bool{}
	for _, row := range c.Moves {
		busy[row.From], busy[row.To] = true, true
	}
	targets = reliefFirst(targets, c.Shards, m.View.Topics(), m.resting)
	targets = slices.DeleteFunc(targets, func(id metadata.ShardID) bool {
		// A restore looks for the segments of the shards that its cut knows.
		return busy[id] || m.rests(id) || c.Shard(id) == nil || m.View.Cuts().Revision < c.Shard(id).Revision
	})
	if len(targets) == 0 || busy[m.ID] || !c.KnowMoves() || !m.Pace.take(m.Now()) {
		return true, nil
	}

	// The newest shards come first: a move to a new broker relieves this one, and an exchange with an old one does not.
	after, _ := slices.BinarySearch(targets, m.last)
	m.last = targets[(after+len(targets)-1)%len(targets)]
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
// moves that cannot be made: whoever waits for the end of all would wait for ever.
func (m *Mover) targets(ctx context.Context) ([]metadata.ShardID, error) {
	found := map[metadata.ShardID]bool{}
	for _, t := range m.View.Topics() {
		for p, to := range t.Wanted {
			if t.Stored().Shards[p] != m.ID {
				continue
			}
			if _, why := m.weigh(t, p); why == nil {
				found[to] = true
			} else if err := m.cancel(ctx, t, p, why); err != nil {
				return nil, err
			}
		}
	}
	return slices.Sorted(maps.Keys(found)), nil
}

// slotsOf lists the coordinator slots that go with a partition.
func slotsOf(t *metadata.Topic, p int32) []uint32 {
	if !t.HasSlots() {
		return nil
	}
	return []uint32{uint32(p), journal.FirstTransactions + uint32(p)}
}

// weigh tells how many bytes of a parcel a partition takes, or why no move can carry it.
func (m *Mover) weigh(t *metadata.Topic, p int32) (int, error) {
	k := partition.Key{Topic: t.ID, Partition: p}
	if v, _ := m.Shard.State().View(k); len(v.Loans) >= partition.MaxLoans || v.Epoch > epochMax {
		return 0, fmt.Errorf("it has moved too often: its records lie in %d former shards, and its leader epoch is %d", len(v.Loans), v.Epoch)
	}
	size := m.moves.Weight(k, slotsOf(t, p))
	if size > partition.MaxParcel {
		return 0, fmt.Errorf("its producers, groups and transactions take %d bytes, and a move carries %d", size, partition.MaxParcel)
	}
	return size, nil
}

func (m *Mover) cancel(ctx context.Context, t *metadata.Topic, p int32, why error) error {
	m.Stats.Failed.Add(1)
	m.Logger.Warn("a partition cannot move, and stays in its shard", "topic", t.Name, "partition", p, "error", why)
	_, err := metadata.UpdateTopic(ctx, m.Store, t.Name, func(now *metadata.Topic) error {
		if now.ID == t.ID {
			delete(now.Wanted, p)
		}
		return nil
	})
	return err
}

// move gives a shard what is wanted there, and tells for how long that was frozen.
func (m *Mover) move(ctx context.Context, to metadata.ShardID) (frozen time.Duration, err error) {
	intent, err := m.prepare(ctx, to)
	if err != nil {
		return 0, err
	}
	began := m.Now()
	refusal := m.handOver(ctx, intent)
	given := false
	if out, _ := m.moves.Pending(); out.Number != 0 {
		given, err = m.resolve(ctx, out, refusal == nil)
	}
	if !given {
		return m.Now().Sub(began), errors.Join(refusal, err)
	}
	frozen = m.served.Sub(began)
	delete(m.resting, to)
	m.Stats.Given.Add(1)
	m.Stats.Partitions.Add(int64(len(intent.Keys)))
	m.Logger.Info("partitions have moved", "to", to, "partitions", len(intent.Keys), "frozen", frozen.Round(time.Millisecond))
	return frozen, nil // a target that has not heard yet is told by the next Step
}

// prepare does all that can be done while writers go on.
func (m *Mover) prepare(ctx context.Context, to metadata.ShardID) (*partition.Intent, error) {
	freeze := m.choose(to) // before the row is made: that shows that a cut has their last moves
	if len(freeze.Keys) == 0 {
		return nil, errors.New("none that is here is wanted there any more")
	}
	own := m.View.Cluster().Shard(m.ID)
	if own == nil {
		return nil, errors.New("the metadata do not know this shard")
	}
	if err := metadata.BeginMove(ctx, m.Store, own, to); err != nil {
		return nil, err
	}
	if err := m.Shard.Archive(ctx); err != nil {
		return nil, err
	}
	if err := m.shortenTail(ctx); err != nil {
		return nil, err
	}
	target, err := m.ask(ctx, partition.Transfer{Shard: freeze.To}, Question{Kind: Greet})
	if err != nil || !target.Yes {
		return nil, cmp.Or(err, errors.New("that shard waits for the end of another move"))
	}
	// Bases rise with each move: by them a view tells a late notice from one about the present stay.
	freeze.EpochStep = int32(max(int64(m.Term)-int64(target.Term), 0)) + partition.EpochMargin
	intent := m.moves.Intend(*freeze)
	m.attempt.Count++
	return intent, m.Intend(ctx, m.attempt, intent)
}

// handOver freezes partitions, and has the target adopt them.
func (m *Mover) handOver(ctx context.Context, in *partition.Intent) error {
	ctx, cancel := context.WithTimeout(ctx, frozenMax)
	defer cancel()
	number, err := m.Shard.Commit(ctx, &in.Freeze)
	if err != nil || number != in.Number {
		return cmp.Or(err, fmt.Errorf("expected to freeze move %d, found %v", in.Number, number))
	}
	sealing, cancel := context.WithTimeout(ctx, max(sealFrozen, 2*m.sealTook)+m.resting[metadata.ShardID(in.To)].length)
	defer cancel()
	if err := m.sealRest(sealing); err != nil {
		return err
	}
	return m.offer(ctx, partition.Transfer{Shard: in.To, Number: in.Number}, nil)
}

// sealRest brings all records of frozen partitions into the store.
func (m *Mover) sealRest(ctx context.Context) error {
	if m.moves.Sealed() {
		return nil
	}
	err := m.Shard.Seal(ctx)
	if err == nil && !m.moves.Sealed() {
		return errors.New("not all of their records are in the store yet")
	}
	return err
}

// offer sends the target a copy of what is frozen, which edit may change unless it is nil.
func (m *Mover) offer(ctx context.Context, out partition.Transfer, edit func(*partition.Set)) error {
	parcel, err := m.moves.Parcel(out)
	if err == nil && edit != nil {
		parcel, err = edited(uint32(m.ID), parcel, edit)
	}
	for at := 0; at < len(parcel) && err == nil; at += pieceMax {
		var a Answer
		a, err = m.ask(ctx, out, Question{Kind: Offer, At: at, Size: len(parcel), Piece: parcel[at:min(at+pieceMax, len(parcel))]})
		if err == nil && !a.Yes {
			err = errors.New("that shard refuses them: its leader's log says why")
		}
	}
	return err
}

// edited changes a parcel, which is the image of a shard that has nothing else.
func edited(source uint32, parcel []byte, edit func(*partition.Set)) ([]byte, error) {
	set := partition.NewSet(partition.Options{Shard: source})
	if err := set.Restore(bytes.NewReader(parcel)); err != nil {
		return nil, err
	}
	edit(set)
	var b bytes.Buffer
	err := set.Image().Encode(&b)
	return b.Bytes(), err
}

// choose picks as many of the partitions that are wanted in a shard as one move carries.
func (m *Mover) choose(to metadata.ShardID) *partition.Freeze {
	state, f := m.Shard.State(), &partition.Freeze{To: uint32(to)}
	room, topics := partition.MaxParcel, 0
	for _, t := range m.View.Topics() {
		if len(t.Wanted) == 0 || topics == topicsMax {
			continue
		}
		before := len(f.Keys)
		for _, p := range slices.Sorted(maps.Keys(t.Wanted)) {
			k := partition.Key{Topic: t.ID, Partition: p}
			if t.Wanted[p] != to || t.Stored().Shards[p] != m.ID || len(f.Keys) == partition.MaxMoves {
				continue
			}
			size, err := m.weigh(t, p)
			if _, here := state.View(k); here && err == nil && size <= room {
				f.Keys, f.Slots, room = append(f.Keys, k), append(f.Slots, slotsOf(t, p)...), room-size
			}
		}
		if len(f.Keys) > before {
			topics++
		}
	}
	return f
}

// fail puts the next move to a shard off: each try keeps writers waiting.
func (m *Mover) fail(to metadata.ShardID, why error) {
	m.Stats.Failed.Add(1)
	length := min(max(2*m.resting[to].length, restMin), restMax)
	m.resting[to] = rest{length, m.Now().Add(length)}
	m.Logger.Warn("moving partitions failed: they stay in their shard; will retry", "to", to, "again in", length, "error", why)
}

func (m *Mover) rests(to metadata.ShardID) bool { return m.Now().Before(m.resting[to].until) }
