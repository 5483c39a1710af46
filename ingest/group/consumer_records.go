package group

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/group/assign"
	"thermocline/ingest/journal"
)

// Kinds of records of consumer groups; doc.go draws them.
const (
	kindConsumerGroup  = kindConsumerFirst     // epochs
	kindConsumerMember = kindConsumerFirst + 1 // a member's profile
	kindConsumerTarget = kindConsumerFirst + 2 // a member's part of the target
	kindConsumerHas    = kindConsumerFirst + 3 // a member's standing
)

// groupRecord is the group's own record.
func (g *consumerGroup) groupRecord(name string) Record {
	e := make(journal.Encoder, 0, 17)
	e.U8(1)
	e.I32(g.epoch)
	e.I32(g.targetEpoch)
	e.U64(g.topicsHash)
	if s := g.streams; s != nil {
		e.I32(s.standbys)
		e.String(s.shutdownBy)
	}
	return Record{Key: g.kind.key(name, kindConsumerGroup, ""), Value: e}
}

// parseGroup is the reverse of groupRecord.
func parseGroup(kind groupKind, value []byte) (*consumerGroup, error) {
	d := decoder{Decoder: journal.Decode(value)}
	d.Version(1)

	g := newGroupOf(kind)
	g.epoch, g.targetEpoch, g.topicsHash = d.I32(), d.I32(), d.U64()
	if s := g.streams; s != nil {
		s.standbys, s.shutdownBy = d.I32(), d.String()
	}
	return g, d.Done()
}

// profileRecord is the record of what a member says of itself.
func (m *consumerMember) profileRecord(name string) Record {
	e := make(journal.Encoder, 0, 64+len(m.sub.key))
	e.U8(1)
	e.String(m.instance)
	e.String(m.rack)
	e.String(m.clientID)
	e.String(m.clientHost)
	e.I32(m.rebalanceTimeout)
	e.String(m.assignor)
	e.String(m.sub.regexText())
	e.U32(uint32(len(m.sub.names)))
	for _, n := range m.sub.names {
		e.String(n)
	}
	if m.classic == nil {
		e.U8(0)
	} else {
		e.U8(1)
		e.I32(m.classic.sessionTimeout)
		protocols := m.classic.protocols
		if len(m.unnamed) > 0 {
			has := kmsg.ConsumerMemberAssignment{Topics: m.unnamed.topics()}
			protocols = append(slices.Clone(protocols), protocol{unnamedProtocol, has.AppendTo(nil)})
		}
		e.U32(uint32(len(protocols)))
		for _, p := range protocols {
			e.String(p.name)
			e.Bytes(p.metadata)
		}
	}
	if m.streams != nil {
		m.streams.encode(&e)
	}
	return Record{Key: m.kind.key(name, kindConsumerMember, m.id), Value: e}
}

// standingRecord is the record of what a member has.
func (m *consumerMember) standingRecord(name string) Record {
	e := make(journal.Encoder, 0, 18+8*(len(m.assigned)+len(m.revoking)))
	e.U8(1)
	e.U8(byte(m.state))
	e.I32(m.epoch)
	e.I32(m.previous)
	encodeHoldings(&e, m.assigned)
	encodeHoldings(&e, m.revoking)
	return Record{Key: m.kind.key(name, kindConsumerHas, m.id), Value: e}
}

// encodeHoldings writes partitions by topic, each with its epoch.
func encodeHoldings(e *journal.Encoder, list []holding) {
	topics := 0
	for i := range list {
		if i == 0 || list[i-1].topic != list[i].topic {
			topics++
		}
	}
	e.U32(uint32(topics))
	for len(list) > 0 {
		n := 1
		for n < len(list) && list[n].topic == list[0].topic {
			n++
		}
		e.ID(list[0].topic)
		e.U32(uint32(n))
		for _, h := range list[:n] {
			e.I32(h.index)
			e.I32(h.epoch)
		}
		list = list[n:]
	}
}

// holdings reads what encodeHoldings writes; it must be in order.
func (d *decoder) holdings() []holding {
	var out []holding
	for range d.Count(20) {
		topic, n := d.ID(), d.Count(8)
		if n == 0 {
			d.Failf("a topic without partitions")
		}
		for range n {
			h := holding{partition{topic, d.I32()}, d.I32()}
			if n := len(out); n > 0 && out[n-1].compare(h.partition) >= 0 {
				if out[n-1].partition == h.partition {
					d.twice = true // earlier versions stored such
					continue
				}
				d.Failf("partitions are not in order")
				return nil
			}
			out = append(out, h)
		}
	}
	return out
}

// targetRecord is the record of a member's part of the target: none if it is empty.
func targetRecord(name, member string, a assign.Assignment) Record {
	return consumerKind.targetRecord(name, member, a)
}

func (k groupKind) targetRecord(name, member string, a assign.Assignment) Record {
	if len(a) == 0 {
		return Record{Key: k.key(name, kindConsumerTarget, member)}
	}
	e := make(journal.Encoder, 0, 5+24*len(a))
	e.U8(1)
	e.U32(uint32(len(a)))
	for _, p := range a {
		e.ID(p.Topic)
		e.U32(uint32(len(p.Indexes)))
		for _, i := range p.Indexes {
			e.I32(i)
		}
	}
	return Record{Key: k.key(name, kindConsumerTarget, member), Value: e}
}

// strictly tells whether a list is sorted, and has nothing twice.
func strictly[T any](list []T, compare func(a, b T) int) bool {
	for i := 1; i < len(list); i++ {
		if compare(list[i-1], list[i]) >= 0 {
			return false
		}
	}
	return true
}

// parseTarget also tells whether a partition is listed twice, which is mended.
func parseTarget(value []byte) (a assign.Assignment, twice bool, err error) {
	d := decoder{Decoder: journal.Decode(value)}
	d.Version(1)
	for range d.Count(20) {
		p := assign.Partitions{Topic: d.ID()}
		for range d.Count(4) {
			i := d.I32()
			if n := len(p.Indexes); n > 0 && p.Indexes[n-1] == i {
				twice = true
				continue
			}
			p.Indexes = append(p.Indexes, i)
		}
		if len(p.Indexes) == 0 || !strictly(p.Indexes, cmp.Compare) || len(a) > 0 && a[len(a)-1].Topic.Compare(p.Topic) >= 0 {
			d.Failf("partitions are not in order")
		}
		a = append(a, p)
	}
	return a, twice, d.Done()
}

// tombstones deletes all records of the group but its offsets.
func (g *consumerGroup) tombstones(group string) []Record {
	out := []Record{{Key: g.kind.key(group, kindConsumerGroup, "")}}
	if g.streams != nil {
		out = append(out, Record{Key: key(group, kindTopology, "")})
	}
	if len(g.shareTopics) > 0 {
		out = append(out, Record{Key: key(group, kindShareTopics, "")})
	}
	for _, id := range g.ids() {
		out = append(out, g.memberTombstones(group, id)...)
	}
	return out
}

// memberTombstones deletes the records of one member.
func (g *consumerGroup) memberTombstones(group, id string) []Record {
	out := []Record{{Key: g.kind.key(group, kindConsumerMember, id)}, {Key: g.kind.key(group, kindConsumerHas, id)}}
	if len(g.target[id]) > 0 {
		out = append(out, Record{Key: g.kind.key(group, kindConsumerTarget, id)})
	}
	return out
}

// loadConsumer takes a record of a kind of kindConsumerFirst or above. A group's
// records come in the order of their keys: the group, profiles, targets, standings.
func (c *consumers) loadConsumer(g *groupState, k recordKey, value []byte) error {
	if g.classic != nil {
		return fmt.Errorf("the group is of both protocols")
	}
	kind, record := splitKind(k.kind)
	if record == kindConsumerGroup {
		if g.consumer != nil || k.rest != "" {
			return fmt.Errorf("the group's record is there twice")
		}
		var err error
		g.consumer, err = parseGroup(kind, value)
		return err
	}
	cg := g.consumer
	if !g.is(kind) {
		return fmt.Errorf("a member comes before its group")
	}
	if record == kindConsumerMember {
		return cg.loadProfile(k.rest, value)
	}
	if k.kind == kindTopology {
		return cg.loadTopology(k, value)
	}
	if k.kind == kindShareTopics {
		return cg.loadShareTopics(k, value)
	}
	m := cg.members[k.rest]
	switch {
	case record > kindConsumerHas:
		return fmt.Errorf("kind %d is not known here: written by a newer version; run that", k.kind)
	case m == nil:
		return fmt.Errorf("member %q is not known", k.rest)
	case record == kindConsumerTarget:
		a, _, err := parseTarget(value)
		if err == nil && len(a) == 0 {
			err = fmt.Errorf("member %q: an empty target", k.rest)
		}
		cg.target[k.rest] = a
		return err
	}
	return cg.loadStanding(m, value)
}

func (g *consumerGroup) loadProfile(id string, value []byte) error {
	d := decoder{Decoder: journal.Decode(value)}
	d.Version(1)
	m := &consumerMember{id: id, standing: standing{state: memberStable}}
	m.instance, m.rack, m.clientID, m.clientHost = d.String(), d.String(), d.String(), d.String()
	m.rebalanceTimeout, m.assignor = d.I32(), d.String()
	regex := d.String()
	var names []string
	for range d.Count(4) {
		names = append(names, d.String())
	}
	if here := d.U8(); here > 1 {
		d.Failf("a presence byte is %d, expected 0 or 1", here)
	} else if here == 1 {
		m.classic = &classicProfile{sessionTimeout: d.I32()}
		n := d.Count(8)
		if n == 0 {
			d.Failf("a member of the classic protocol lists none")
		}
		for range n {
			m.classic.protocols = append(m.classic.protocols, protocol{name: d.String(), metadata: d.Bytes()})
		}
		m.loadUnnamed()
	}
	if g.streams != nil {
		m.streams = d.streamsProfile()
	}
	if err := d.Done(); err != nil {
		return err
	}
	if _, _, err := CompileRegex(regex); err != nil && !errors.Is(err, errCostly) {
		return err
	}
	if g.kind != consumerKind && (m.classic != nil || m.instance != "" || regex != "") {
		return fmt.Errorf("member %q of a %s group has what only those of consumer groups have", id, g.kind)
	}
	if !strictly(names, strings.Compare) {
		return fmt.Errorf("member %q: its topics are not in order", id)
	}
	if _, taken := g.static[m.instance]; taken {
		return fmt.Errorf("member %q: instance %q is another's", id, m.instance)
	}
	m.sub = g.subscribe(names, regex)
	m.stored = len(value)
	g.bytes += m.stored
	g.add(m)
	return nil
}

// parseStanding also tells whether a partition is listed twice, which is mended.
func parseStanding(value []byte) (s standing, twice bool, err error) {
	d := decoder{Decoder: journal.Decode(value)}
	d.Version(1)
	s = standing{state: memberState(d.U8()), epoch: d.I32(), previous: d.I32()}
	s.assigned, s.revoking = d.holdings(), d.holdings()
	if s.state < memberStable || s.state > memberUnreleased {
		d.Failf("state %d, expected %d to %d", s.state, memberStable, memberUnreleased)
	}
	return s, d.twice, d.Done()
}

func (g *consumerGroup) loadStanding(m *consumerMember, value []byte) error {
	s, _, err := parseStanding(value)
	if err != nil {
		return err
	}
	m.standing = s
	for _, list := range [2][]holding{m.assigned, m.revoking} {
		for _, h := range list {
			if !g.exclusive(h.partition) {
				continue
			}
			if o := g.owner[h.partition]; o != nil {
				return fmt.Errorf("partition %d of topic %x belongs to %q and to %q", h.index, h.topic, o.id, m.id)
			}
			g.owner[h.partition] = m
		}
	}
	return nil
}

// decoder takes values apart that list partitions.
type decoder struct {
	*journal.Decoder
	twice bool // a partition was listed twice
}
