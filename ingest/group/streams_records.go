package group

import (
	"errors"

	"thermocline/ingest/group/topology"
	"thermocline/ingest/journal"
)

// kindTopology is the one record that only a Streams group has; doc.go draws it.
const kindTopology = kindConsumerHas + 1 + byte(streamsKind)

func (s *streamsGroup) topologyRecord(name string) Record {
	return Record{Key: key(name, kindTopology, ""), Value: append([]byte{1}, s.topology.Bytes()...)}
}

func (g *consumerGroup) loadTopology(k recordKey, value []byte) error {
	if k.rest != "" {
		return errors.New("the topology's record is there twice")
	}

	d := journal.Decode(value)
	d.Version(1)
	encoded := d.Rest()
	if err := d.Done(); err != nil {
		return err
	}

	t, err := topology.Decode(encoded)
	if err == nil {
		g.setTopology(t)
	}
	return err
}

// encode adds to a member's profile.
func (p *streamsProfile) encode(e *journal.Encoder) {
	e.String(p.process)
	e.I32(p.topologyEpoch)

	if p.endpoint == nil {
		e.OptString(nil)
	} else {
		e.OptString(&p.endpoint.host)
		e.U16(p.endpoint.port)
	}

	e.U32(uint32(len(p.tags)))
	for _, t := range p.tags {
		e.String(t.key)
		e.String(t.value)
	}
}

func (d *decoder) streamsProfile() *streamsProfile {
	p := &streamsProfile{process: d.String(), topologyEpoch: d.I32()}
	if host := d.OptString(); host != nil {
		p.endpoint = &endpoint{host: *host, port: d.U16()}
	}

	const tagBytesMin = 8 // two lengths
	for range d.Count(tagBytesMin) {
		p.tags = append(p.tags, tag{key: d.String(), value: d.String()})
	}
	return p
}
