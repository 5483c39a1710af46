package tables

import (
	"context"
	"errors"
	"fmt"

	"thermocline/metadata/schema"
	"thermocline/metadata/schema/columns"
	"thermocline/tiering/iceberg"
)

// Registry calls read with the schema registry as it is now; schemalog.Log.Read is one.
type Registry func(ctx context.Context, read func(*schema.State) error) error

// errRegistry means that a schema may exist, but cannot be looked up now.
var errRegistry = errors.New("the schema registry is not available")

var errNoTag = errors.New("the value does not begin with the id of a schema")

// maxSchemas ends an append, which keeps the schemas compiled that it has met.
const maxSchemas = 256

// decoders are those of one append.
type decoders struct {
	registry Registry
	// current is the registry as last seen. If complete, it has the schema of every record that has one.
	current  *schema.State
	complete bool
	revision columns.Revision
	known    map[schema.Tag]compiled
}

// compiled is a schema of the registry.
type compiled struct {
	id   int32
	find func(rest []byte) (*columns.Decoder, []byte, error)
}

// find sets the schema and the decoder of a row that has a value. Any error but errRegistry belongs to the record.
func (d *decoders) find(ctx context.Context, row *iceberg.Row) error {
	var header []byte
	for _, h := range row.Headers {
		if string(h.Key) == schema.ValueHeader {
			header = h.Value
		}
	}

	tag, rest, ok := schema.Split(header, row.Value)
	if !ok {
		return errNoTag
	}

	s, err := d.compile(ctx, tag)
	if err != nil {
		return err
	}
	row.SchemaID = s.id

	decoder, encoded, err := s.find(rest)
	if err != nil {
		return err
	}
	if len(encoded) > len(row.Value) {
		return fmt.Errorf("the header %s has more than the id of a schema", schema.ValueHeader)
	}

	decoder.SchemaID = s.id
	row.Decoder = decoder
	row.Skip = len(row.Value) - len(encoded)
	return nil
}

func (d *decoders) compile(ctx context.Context, tag schema.Tag) (compiled, error) {
	if s, known := d.known[tag]; known {
		return s, nil
	}
	definition, err := d.definition(ctx, tag)
	if err != nil {
		return compiled{}, err
	}

	s := compiled{id: definition.ID}
	parsed, err := schema.Parse(definition.AsWritten(), d.current.Resolve)
	if err != nil {
		s.find = func([]byte) (*columns.Decoder, []byte, error) { return nil, nil, err }
	} else {
		s.find = parsed.ColumnsOf(d.revision)
	}
	d.known[tag] = s
	return s, nil
}

// definition asks the registry until that has said once that it lacks a schema: a topic of other data must not
// cost a request for each record. Before that, a store that is away may have left it with an older state.
func (d *decoders) definition(ctx context.Context, tag schema.Tag) (found *schema.Definition, err error) {
	if d.complete {
		return d.current.Find(tag)
	}

	err = d.registry(ctx, func(s *schema.State) (err error) {
		d.current = s
		found, err = s.Find(tag)
		return err
	})
	d.complete = schema.CodeOf(err) == schema.SchemaNotFound
	if err != nil && !d.complete {
		return nil, fmt.Errorf("%w: %w", errRegistry, err)
	}
	return found, err
}
