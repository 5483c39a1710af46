package group

import (
	"iter"
	"maps"
	"slices"
)

// CutOffset is a committed offset that pointed beyond the end of its partition.
type CutOffset struct {
	Group, Topic string
	Partition    int32
	From, To     int64
}

// Position is an offset that a group has committed.
type Position struct {
	Group, Topic string
	Partition    int32
	Offset       int64
}

// ReadPosition reads a record of a coordinator slot; false: it is no committed offset.
func ReadPosition(key string, value []byte) (Position, bool) {
	k, err := parseKey(key)
	if err != nil || k.kind != kindOffset {
		return Position{}, false
	}
	topic, partition, err := k.offset()
	if err != nil {
		return Position{}, false
	}
	o, err := parseOffset(value)
	return Position{k.group, topic, partition, o.offset}, err == nil
}

// CommitTime returns when the offset in a record of ReadPosition was committed, in ms since 1970.
func CommitTime(value []byte) int64 {
	o, _ := parseOffset(value) // ReadPosition has read it.
	return o.at
}

// CutBack looks at a record of a coordinator slot. If it is an offset that was committed
// beyond the partition's end, as end tells it, or will be when its transaction ends, it
// returns the value with that end, and what was changed; else nil. A record that cannot be read is its group's trouble, which
// the coordinator names.
func CutBack(key string, value []byte, end func(topic string, partition int32) (int64, bool)) ([]byte, *CutOffset) {
	k, err := parseKey(key)
	if err != nil {
		return nil, nil
	}
	var s spot
	var o pendingOffset // or a committed one, with nothing else set
	switch k.kind {
	case kindOffset:
		if s.topic, s.partition, err = k.offset(); err == nil {
			o.committed, err = parseOffset(value)
		}
	case kindPending:
		if s, _, err = k.pending(); err == nil {
			o, err = parsePending(value)
		}
	default:
		return nil, nil
	}
	if err != nil {
		return nil, nil
	}
	last, ok := end(s.topic, s.partition)
	if !ok || o.offset <= last {
		return nil, nil
	}
	cut := &CutOffset{Group: k.group, Topic: s.topic, Partition: s.partition, From: o.offset, To: last}
	o.offset, o.leaderEpoch = last, -1 // the epoch of a record that is gone
	if k.kind == kindPending {
		return pendingValue(o), cut
	}
	return offsetValue(o.committed), cut
}

// Settle ends all transactions in the records of a coordinator slot, for a cluster that
// begins without them: committed tells of each whether it committed. The records that it
// returns are one change of the slot. Records that cannot be read stay as they are.
func Settle(records iter.Seq2[string, []byte], committed func(producer int64, number uint64) bool) []Record {
	var out []Record
	latest := make(map[string]pendingOffset) // by the key of the offset that it becomes
	for at, value := range records {
		k, err := parseKey(at)
		if err != nil || k.kind != kindPending {
			continue
		}
		s, producer, err := k.pending()
		if err != nil {
			continue
		}
		o, err := parsePending(value)
		if err != nil {
			continue
		}
		out = append(out, Record{Key: at})
		key := offsetKey(k.group, s.topic, s.partition)
		if !o.overtaken && o.order > latest[key].order && committed(producer, o.number) {
			latest[key] = o
		}
	}
	for _, key := range slices.Sorted(maps.Keys(latest)) {
		out = append(out, Record{Key: key, Value: offsetValue(latest[key].committed)})
	}
	return out
}

// Mention is what a record of a coordinator slot says of a producer's transaction.
type Mention struct {
	Producer int64
	Number   uint64
	// Ended is when the transaction ended in a group of the slot, in ms since 1970, if it
	// is the producer's last that did; that is remembered for an hour. 0: a group has an
	// offset that waits for its end.
	Ended int64
}

// Mentions reads a record of a coordinator slot; false: it is about no transaction.
func Mentions(key string, value []byte) (Mention, bool) {
	k, err := parseKey(key)
	switch {
	case err != nil:
	case k.kind == kindEnded:
		producer, e, err := parseEnded(k, value)
		return Mention{producer, e.number, e.at}, err == nil
	case k.kind == kindPending:
		_, producer, err := k.pending()
		if err != nil {
			return Mention{}, false
		}
		o, err := parsePending(value)
		return Mention{Producer: producer, Number: o.number}, err == nil
	}
	return Mention{}, false
}

// DismissConsumers returns the change of a coordinator slot that removes the members of its consumer and Streams groups. It is
// for a cluster that begins without some of their work. A member that stayed would keep its position, and its next
// commit would pass over that work. One that must join again goes back to its group's offsets.
// The members of a share group have no positions, and stay.
//
// Records that cannot be read stay as they are.
func DismissConsumers(records iter.Seq2[string, []byte]) []Record {
	const streams = byte(streamsKind)

	var out []Record
	var dismissed string // A classic group's record comes before those of its members.

	for at, value := range records {
		k, err := parseKey(at)
		if err != nil {
			continue
		}

		switch k.kind {
		case kindClassic:
			g, err := parseClassic(value)
			if err != nil || g.state == stateEmpty || g.protocolType != consumerProtocolType {
				continue
			}
			// The coordinator ends this rebalance when it loads the group. So offsets expire counting from then.
			g.state, dismissed = statePreparing, k.group
			out = append(out, Record{Key: at, Value: classicValue(g)})
		case kindClassicMember:
			if k.group == dismissed {
				out = append(out, Record{Key: at})
			}
		case kindConsumerMember, kindConsumerTarget, kindConsumerHas,
			kindConsumerMember + streams, kindConsumerTarget + streams, kindConsumerHas + streams:
			out = append(out, Record{Key: at})
		case kindConsumerGroup + streams:
			// A request to shut down ends with the last member. Otherwise it would stop all that join.
			if g, err := parseGroup(streamsKind, value); err == nil && g.streams.shutdownBy != "" {
				g.streams.membersLeft(0)
				out = append(out, g.groupRecord(k.group))
			}
		}
	}
	return out
}

// NameIn returns the group that a record of a coordinator slot belongs to, or "".
func NameIn(key string) string {
	k, _ := parseKey(key) // One that cannot be read has no name.
	return k.group
}

// EmptyShareGroup returns the record of a share group without members.
func EmptyShareGroup(name string) Record { return newGroupOf(shareKind).groupRecord(name) }
