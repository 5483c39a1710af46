package api

import (
	"errors"
	"fmt"
	"sync"

	"thermocline/metadata/schema"
	"thermocline/wal/batch"
)

// Decoded is a key or a value that names a schema of the registry.
type Decoded struct {
	// JSON is its content, shortened as a message's value is. It is absent if there is an error.
	JSON []byte `json:"json,omitzero"`
	// Subject and Version are those of one place of its schema that the caller may read.
	Subject string `json:"subject,omitempty"`
	Version int32  `json:"version,omitempty"`
	// Message is set for a Protobuf message that is not the first of its schema.
	Message string `json:"message,omitempty"`
	// Error says why it could not be decoded. Binary data may only seem to name a schema.
	Error string `json:"error,omitempty"`
}

// recordDecoder decodes the records of one request, with the schemas that the caller may read.
type recordDecoder struct {
	schema.Decoder
	// places has a schema.Place for each tag that was loaded.
	places sync.Map
}

func (c *call) decoder(topic string) *recordDecoder {
	d := &recordDecoder{}
	log := c.station.Schemas()

	// Binary data names any number of schemas that do not exist, so the store is asked once.
	catchUp := sync.OnceValue(func() error {
		return log.Read(c.ctx, func(*schema.State) error { return nil })
	})

	d.Load = func(t schema.Tag) (*schema.Parsed, error) {
		found, err := c.findSchema(log.Cached(), t)
		if err != nil {
			unreadable := errors.Join(catchUp(), log.Err())
			found, err = c.findSchema(log.Cached(), t)
			if err != nil && unreadable != nil {
				return nil, fmt.Errorf("%v is not known here, and the registry cannot be read: %w", t, unreadable)
			}
		}
		if err := errors.Join(err, c.ctx.Err()); err != nil {
			return nil, err
		}

		// Of the subjects that have the schema, the topic's own is shown if it is among them.
		for _, v := range log.Cached().Uses(found.ID) {
			_, known := d.places.Load(t)
			if c.mayReadSubject(v.Subject) && (!known || v.Subject == topic+"-value") {
				d.places.Store(t, v.Place)
			}
		}

		return schema.Parse(found.AsWritten(), log.Cached().Resolve)
	}
	return d
}

// findSchema does not tell a schema that the caller may not read from one that does not exist. s may be nil.
func (c *call) findSchema(s *schema.State, t schema.Tag) (*schema.Definition, error) {
	if s != nil {
		found, err := s.Find(t)
		if err == nil && s.Visible(found.ID, c.mayReadSubject) {
			return found, nil
		}
	}
	return nil, schema.Errorf(schema.SchemaNotFound, "the registry has no %v that you may read", t)
}

// decodedRecord is a record with JSON in place of what could be decoded.
type decodedRecord struct {
	batch.Record
	key, value *Decoded
}

// record decodes what it can. An error means that the registry could not be asked.
func (d *recordDecoder) record(r *batch.Record) (decodedRecord, error) {
	out := decodedRecord{Record: *r}

	var keyErr, valueErr error
	out.key, keyErr = d.part(r, schema.KeyHeader, &out.Key)
	if out.key != nil && out.key.JSON == nil {
		out.key = nil // binary keys often begin with a zero by chance
	}

	out.value, valueErr = d.part(r, schema.ValueHeader, &out.Value)
	return out, errors.Join(keyErr, valueErr)
}

// part decodes a key or a value, and puts the JSON in its place. It returns nil if that names no schema.
func (d *recordDecoder) part(r *batch.Record, header string, data *[]byte) (*Decoded, error) {
	var prefix []byte
	for _, h := range r.Headers {
		if string(h.Key) == header {
			prefix = h.Value
		}
	}

	text, tag, err := d.Decode(prefix, *data)
	if text == nil && err == nil {
		return nil, nil
	}

	found, _ := d.places.Load(tag)
	at, _ := found.(schema.Place)
	out := &Decoded{JSON: text, Subject: at.Subject, Version: at.Version}
	if err == nil {
		out.Message = d.message(prefix, *data)
		*data = text
		return out, nil
	}

	out.Error = fmt.Sprintf("%.300v", err)
	if errors.Is(err, schema.ErrUndecodable) {
		return out, nil
	}
	return out, err
}

// message returns the name of the Protobuf message of a key or a value that has been decoded.
func (d *recordDecoder) message(header, data []byte) string {
	tag, rest, _ := schema.Split(header, data)
	parsed, err := d.Parsed(tag)
	if err != nil {
		return ""
	}

	return parsed.Message(rest)
}

// size is what decoding has produced.
func (r *decodedRecord) size() (n int) {
	for _, part := range []*Decoded{r.key, r.value} {
		if part != nil {
			n += len(part.JSON)
		}
	}
	return n
}

// addTo gives a message as much of the JSON as there is room for.
func (r *decodedRecord) addTo(m Message, room int) Message {
	keep := func(part *Decoded, most int) *Decoded {
		if part != nil && len(part.JSON) > most {
			part.JSON = append([]byte{}, part.JSON[:most]...)
			m.Cut = true
		}
		return part
	}

	m.DecodedKey = keep(r.key, room/4)
	m.DecodedValue = keep(r.value, room)
	return m
}
