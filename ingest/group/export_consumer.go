package group

import (
	"github.com/twmb/franz-go/pkg/kbin"

	"thermocline/ingest/group/assign"
	"thermocline/ingest/journal"
)

// The types of Kafka's records about consumer groups (KIP-848), with which their keys begin.
const (
	kafkaGroup        = 3
	kafkaMember       = 5
	kafkaTargetEpoch  = 6
	kafkaMemberTarget = 7
	kafkaMemberHas    = 8
)

// exportConsumer translates a record of a consumer group. Those of share and Streams groups are left out.
func exportConsumer(k recordKey, value []byte) []Exported {
	var out []Exported
	add := func(kind int16, fields []byte) {
		r := Exported{Key: kbin.AppendString(kbin.AppendInt16(nil, kind), k.group)}
		if k.kind != kindConsumerGroup {
			r.Key = kbin.AppendString(r.Key, k.rest)
		}
		if value != nil { // version 0, the fields, and no tagged ones
			r.Value = append(append([]byte{0, 0}, fields...), 0)
		}
		out = append(out, r)
	}

	var err error
	switch k.kind {
	case kindConsumerGroup:
		d := journal.Decode(value)
		d.Version(1)
		epoch := d.I32()
		target := d.I32()
		d.U64() // Kafka's records do not have this field.
		add(kafkaGroup, kbin.AppendInt32(nil, epoch))
		add(kafkaTargetEpoch, kbin.AppendInt32(nil, target))
		err = d.Done()
	case kindConsumerMember:
		var fields []byte
		fields, err = exportProfile(value)
		add(kafkaMember, fields)
	case kindConsumerTarget:
		var target assign.Assignment
		target, _, err = parseTarget(value)
		add(kafkaMemberTarget, appendAssignment(nil, target))
	case kindConsumerHas:
		var s standing
		s, _, err = parseStanding(value)

		fields := kbin.AppendInt32(nil, s.epoch)
		fields = kbin.AppendInt32(fields, s.previous)
		fields = kbin.AppendInt8(fields, int8(s.state-memberStable))
		fields = appendHoldings(fields, s.assigned)
		fields = appendHoldings(fields, s.revoking)
		add(kafkaMemberHas, fields)
	}

	if err != nil && value != nil {
		return nil
	}
	return out
}

func exportProfile(value []byte) ([]byte, error) {
	g := newConsumerGroup()
	if err := g.loadProfile("", value); err != nil {
		return nil, err
	}

	m := g.members[""]
	b := kbin.AppendCompactNullableString(nil, nilIfEmpty(m.instance))
	b = kbin.AppendCompactNullableString(b, nilIfEmpty(m.rack))
	b = kbin.AppendCompactString(b, m.clientID)
	b = kbin.AppendCompactString(b, m.clientHost)

	b = kbin.AppendCompactArrayLen(b, len(m.sub.names))
	for _, name := range m.sub.names {
		b = kbin.AppendCompactString(b, name)
	}
	b = kbin.AppendCompactString(b, m.sub.regexText())

	b = kbin.AppendInt32(b, m.rebalanceTimeout)
	return kbin.AppendCompactNullableString(b, nilIfEmpty(m.assignor)), nil
}

func appendHoldings(b []byte, list []holding) []byte { return appendAssignment(b, assignmentOf(list)) }

func appendAssignment(b []byte, a assign.Assignment) []byte {
	b = kbin.AppendCompactArrayLen(b, len(a))
	for _, p := range a {
		b = kbin.AppendUuid(b, p.Topic)
		b = kbin.AppendCompactArrayLen(b, len(p.Indexes))
		for _, i := range p.Indexes {
			b = kbin.AppendInt32(b, i)
		}
		b = append(b, 0) // no tagged fields
	}
	return b
}
