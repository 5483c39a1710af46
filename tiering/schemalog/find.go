package schemalog

import (
	"context"
	"math"

	"thermocline/metadata/schema"
)

// Open waits for the first reading of the log, however long it is. Requests give up sooner.
func (l *Log) Open(ctx context.Context) error {
	if l.Cached() != nil {
		return nil
	}
	return l.submit(ctx, &request{}, math.MaxInt64)
}

// Find returns the schema that a tag names, and the state that has it. An id keeps its meaning, so the store
// is asked only about one that is not known.
func (l *Log) Find(ctx context.Context, t schema.Tag) (d *schema.Definition, s *schema.State, err error) {
	if s = l.Cached(); s != nil {
		if d, err = s.Find(t); err == nil {
			return d, s, nil
		}
	}

	err = l.Read(ctx, func(now *schema.State) (err error) {
		s = now
		d, err = s.Find(t)
		return err
	})
	return d, s, err
}

// Parse is Find for who decodes records.
func (l *Log) Parse(ctx context.Context, t schema.Tag) (*schema.Parsed, error) {
	d, s, err := l.Find(ctx, t)
	if err != nil {
		return nil, err
	}
	return schema.Parse(d.AsWritten(), s.Resolve)
}
