package schema

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"

	"thermocline/metadata/schema/internal/protobuf"
	"thermocline/metadata/schema/internal/source"
)

// The headers that may name the schema of a record's key and value.
const (
	KeyHeader   = "__key_schema_id"
	ValueHeader = "__value_schema_id"
)

// Tag is how a record names its schema: by id, or else by GUID.
type Tag struct {
	ID   int32
	GUID string
}

// String is as in "schema 7".
func (t Tag) String() string {
	if t.GUID != "" {
		return "schema " + t.GUID
	}
	return fmt.Sprint("schema ", t.ID)
}

// Split returns the schema that a key or a value names, and the bytes for Parsed.Decode. header is the
// value of its header, or nil. Other data may happen to begin like this, so a failure to decode is no damage.
func Split(header, data []byte) (_ Tag, rest []byte, ok bool) {
	if header != nil && data != nil {
		data = slices.Concat(header, data)
	}
	switch {
	case len(data) >= 5 && data[0] == 0:
		id := int32(binary.BigEndian.Uint32(data[1:]))
		return Tag{ID: id}, data[5:], id > 0
	case len(data) >= 17 && data[0] == 1:
		return Tag{GUID: uuid.UUID(data[1:17]).String()}, data[17:], true
	}
	return Tag{}, nil, false
}

// Decode returns what follows a record's tag as one line of JSON.
func (p *Parsed) Decode(rest []byte) ([]byte, error) { return p.format.Decode(rest) }

// Message returns the name with which Encoder writes a record like this one. It is empty unless the
// record is of a Protobuf message that is not the first of its file. rest is as for Decode.
func (p *Parsed) Message(rest []byte) string {
	if file, ok := p.format.(*protobuf.Schema); ok {
		return file.MessageOf(rest)
	}

	return ""
}

// Encoder makes keys or values of JSON.
type Encoder struct {
	id int32
	to encoding
}

type encoding interface {
	Encode(dst, text []byte, readTime source.ReadTime) ([]byte, error)
	FieldNames() []string
	TakesString(field string) bool
	IsBoolean(field string) bool
}

// TimeValue is what a record's JSON has for a field that holds a date or a time.
type TimeValue = source.TimeValue

// ErrAsWritten is how a reader of times says that a value is in the format's own notation.
var ErrAsWritten = source.ErrAsWritten

// Encoder returns one for the schema that has an id. message names a Protobuf message; the empty name is
// the file's first.
func (p *Parsed) Encoder(id int32, message string) (*Encoder, error) {
	if file, ok := p.format.(*protobuf.Schema); ok {
		m, err := file.Message(message)
		return &Encoder{id, m}, err
	}
	if message != "" {
		return nil, fmt.Errorf("schema %d is not Protobuf, and has no message %q", id, message)
	}
	return &Encoder{id, p.format.(encoding)}, nil
}

// Encode returns a key or a value with its tag. An error names the field that does not fit.
// Dates and timestamps are numbers, or written as in RFC 3339.
func (e *Encoder) Encode(text []byte) ([]byte, error) {
	return e.EncodeWithTimes(text, source.ReadRFC3339)
}

// EncodeWithTimes is Encode for JSON that people have written: readTime says what each date and timestamp means.
func (e *Encoder) EncodeWithTimes(text []byte, readTime func(TimeValue) (time.Time, error)) ([]byte, error) {
	tag := make([]byte, 5, 5+len(text))
	binary.BigEndian.PutUint32(tag[1:], uint32(e.id))

	return e.to.Encode(tag, text, readTime)
}

// FieldNames returns the names of the top-level fields. A name may come twice.
func (e *Encoder) FieldNames() []string { return e.to.FieldNames() }

// IsBoolean tells whether a top-level field holds nothing but true, false or null.
func (e *Encoder) IsBoolean(field string) bool { return e.to.IsBoolean(field) }

// TakesString tells whether a top-level field holds text. Formats without types, such as CSV, need to know.
func (e *Encoder) TakesString(field string) bool { return e.to.TakesString(field) }
