package schema

import (
	"errors"
	"fmt"
	"sync"
)

// maxParsed bounds the schemas that a Decoder remembers. Data that only looks tagged names any number of them.
const maxParsed = 1024

// ErrUndecodable means that a key or a value names a schema and does not fit it, or that there is no such
// schema. Trying again does not help, as it may after any other error of a Decoder.
var ErrUndecodable = errors.New("it cannot be decoded")

// Decoder turns keys and values into JSON, and loads each schema once. Any goroutine may use it. It also
// remembers that a schema does not exist, so it should last no longer than one pass over some records.
type Decoder struct {
	// Load returns a schema, or an Error with the code SchemaNotFound.
	Load func(Tag) (*Parsed, error)

	mu     sync.Mutex
	parsed map[Tag]loaded
}

type loaded struct {
	*Parsed
	err error
}

// Parsed returns the schema that a tag names.
func (d *Decoder) Parsed(t Tag) (*Parsed, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if known, ok := d.parsed[t]; ok {
		return known.Parsed, known.err
	}

	p, err := d.Load(t)
	if code := CodeOf(err); code == SchemaNotFound || code.Status() == InvalidSchema.Status() {
		err = fmt.Errorf("%w: %w", ErrUndecodable, err)
	} else if err != nil {
		return nil, err
	}

	if d.parsed == nil || len(d.parsed) >= maxParsed {
		d.parsed = map[Tag]loaded{}
	}
	d.parsed[t] = loaded{Parsed: p, err: err}
	return p, err
}

// Decode returns a key or a value as JSON, and nil if it names no schema. header is as for Split.
func (d *Decoder) Decode(header, data []byte) (text []byte, _ Tag, _ error) {
	t, rest, ok := Split(header, data)
	if !ok {
		return nil, Tag{}, nil
	}

	p, err := d.Parsed(t)
	if err != nil {
		return nil, t, err
	}

	if text, err = p.Decode(rest); err != nil {
		return nil, t, fmt.Errorf("%w with %v: %w", ErrUndecodable, t, err)
	}
	return text, t, nil
}
