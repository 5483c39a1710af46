package group

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Exported is a record of Kafka's __consumer_offsets. A nil Value is a tombstone.
type Exported struct{ Key, Value []byte }

// Export translates a slot's records into Kafka's. It leaves out those that it cannot read, and the
// offsets of transactions until they are committed.
type Export struct {
	// classic has the records of each classic group, by member id, and the group's own by "".
	// Kafka has them all in one.
	classic map[string]map[string][]byte
	changed map[string]bool
}

// NewExport returns the export of an empty slot.
func NewExport() *Export {
	return &Export{classic: map[string]map[string][]byte{}, changed: map[string]bool{}}
}

// Put takes a record of the slot, or with a nil value its deletion, and returns what stands for it.
// Classic groups follow with Groups.
func (e *Export) Put(key string, value []byte) []Exported {
	k, err := parseKey(key)
	switch {
	case err != nil:
	case k.kind == kindOffset:
		return exportOffset(k, value)
	case k.kind >= kindConsumerFirst:
		return exportConsumer(k, value)
	case k.kind == kindClassic, k.kind == kindClassicMember:
		if e.classic[k.group] == nil {
			e.classic[k.group] = map[string][]byte{}
		}
		e.classic[k.group][k.rest] = value
		if value == nil {
			delete(e.classic[k.group], k.rest)
		}
		e.changed[k.group] = true
	}
	return nil
}

// Groups returns the records of the classic groups that have changed since it was last called.
func (e *Export) Groups() (out []Exported) {
	for _, name := range slices.Sorted(maps.Keys(e.changed)) {
		r := Exported{Key: (&kmsg.GroupMetadataKey{Version: 2, Group: name}).AppendTo(nil)}
		if records := e.classic[name]; len(records) == 0 {
			delete(e.classic, name)
		} else if r.Value = exportClassic(records); r.Value == nil {
			continue
		}
		out = append(out, r)
	}

	clear(e.changed)
	return out
}

// exportOffset writes version 3, which every reader of the topic knows.
func exportOffset(k recordKey, value []byte) []Exported {
	topic, partition, err := k.offset()
	if err != nil {
		return nil
	}

	r := Exported{Key: (&kmsg.OffsetCommitKey{Version: 1, Group: k.group, Topic: topic, Partition: partition}).AppendTo(nil)}
	if value != nil {
		o, err := parseOffset(value)
		if err != nil {
			return nil
		}
		v := kmsg.OffsetCommitValue{
			Version:         3,
			Offset:          o.offset,
			LeaderEpoch:     o.leaderEpoch,
			Metadata:        shortString(o.metadata),
			CommitTimestamp: o.at,
		}
		r.Value = v.AppendTo(nil)
	}
	return []Exported{r}
}

// exportClassic returns nil for a group whose own record cannot be read.
func exportClassic(records map[string][]byte) []byte {
	g, err := parseClassic(records[""])
	if err != nil {
		return nil
	}

	v := kmsg.GroupMetadataValue{
		Version:               3,
		ProtocolType:          shortString(g.protocolType),
		Generation:            g.generation,
		Protocol:              nilIfEmpty(shortString(g.protocol)),
		Leader:                nilIfEmpty(g.leader),
		CurrentStateTimestamp: g.since,
	}

	for id, value := range records {
		m, err := parseMember(id, value)
		if id == "" || err != nil {
			continue
		}
		one := kmsg.GroupMetadataValueMember{
			MemberID:               id,
			InstanceID:             m.instance,
			ClientID:               m.clientID,
			ClientHost:             m.clientHost,
			RebalanceTimeoutMillis: m.rebalanceTimeout,
			SessionTimeoutMillis:   m.sessionTimeout,
			Assignment:             m.assignment,
		}
		if i := slices.IndexFunc(m.protocols, func(p protocol) bool { return p.name == g.protocol }); i >= 0 {
			one.Subscription = m.protocols[i].metadata
		}
		v.Members = append(v.Members, one)
	}

	slices.SortFunc(v.Members, func(a, b kmsg.GroupMetadataValueMember) int { return cmp.Compare(a.MemberID, b.MemberID) })
	return v.AppendTo(nil)
}

// shortString cuts a text to what a string with a length of 16 bits holds.
func shortString(s string) string { return s[:min(len(s), math.MaxInt16)] }

func nilIfEmpty(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}
