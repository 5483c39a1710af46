package protobuf

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"thermocline/metadata/schema/columns"
	"thermocline/metadata/schema/internal/logical"
	"thermocline/metadata/schema/internal/source"
)

// Columns returns what finds the decoder of a record's message, and the bytes behind its position. It is for one
// goroutine. The wire format is read directly, which is several times as fast as dynamic messages.
func (s *Schema) Columns(revision columns.Revision) func(record []byte) (*columns.Decoder, []byte, error) {
	decoders := map[protoreflect.MessageDescriptor]*columns.Decoder{}
	return func(record []byte) (*columns.Decoder, []byte, error) {
		of, rest, err := s.readPosition(record)
		if err != nil {
			return nil, nil, err
		}

		d, known := decoders[of]
		if !known {
			d = newDecoder(of, revision)
			decoders[of] = d
		}
		if d == nil {
			return nil, nil, columns.ErrTooWide
		}
		return d, rest, nil
	}
}

func newDecoder(of protoreflect.MessageDescriptor, revision columns.Revision) *columns.Decoder {
	c := compiler{revision: revision}
	t, m := c.message(of)
	if c.fields > columns.MaxFields {
		return nil
	}

	r := &logical.Reading{}
	decode := func(record []byte, arena *columns.Arena) (columns.Value, bool, error) {
		r.Begin(arena)
		v, err := m.read(r, columns.Value{}, record)
		if err == nil {
			m.convert(r, v)
		}
		return v, r.Partial, err
	}
	return &columns.Decoder{Name: string(of.FullName()), Type: t, Decode: decode}
}

type message struct {
	fields   []field
	byNumber map[protowire.Number]int
	// zero are the values of fields that a record leaves out.
	zero      []columns.Value
	timestamp bool
	// wrapper tells that the message stands for its only field.
	wrapper bool
	// json, unless nil, is the message that the bytes are read into to get their JSON text.
	json proto.Message
	// converted has the positions of the fields that are of a logical type, or contain one.
	converted []int
}

type field struct {
	protoreflect.FieldDescriptor
	kind     protoreflect.Kind
	wire     protowire.Type
	repeated bool
	// message is nil for a scalar, and for a message that stays encoded, as one within itself does.
	message *message
	oneof   []int // the other fields of it
	symbols map[uint64][]byte
	// convert is nil unless the field is of a logical type.
	convert logical.Convert
}

type compiler struct {
	revision columns.Revision
	within   []protoreflect.FullName
	fields   int
}

func (c *compiler) message(of protoreflect.MessageDescriptor) (columns.Type, *message) {
	plain := c.revision >= columns.PlainValues
	if json := jsonMessages[of.FullName()]; plain && json != nil {
		return columns.Type{Kind: columns.String}, &message{json: json}
	}

	c.within = append(c.within, of.FullName())
	defer func() { c.within = c.within[:len(c.within)-1] }()

	t := columns.Type{Kind: columns.Struct}
	m := &message{byNumber: map[protowire.Number]int{}}
	for i := range of.Fields().Len() {
		f, column := c.field(of.Fields().Get(i))

		var zero columns.Value
		switch {
		case f.repeated:
			zero = columns.OfItems(nil)
		case f.Message() == nil && (!f.HasPresence() || of.IsMapEntry()):
			zero, _ = f.scalar(0, []byte{}) // Zeros are valid.
		}

		if f.convert != nil || f.message != nil && len(f.message.converted) > 0 {
			m.converted = append(m.converted, i)
		}

		m.byNumber[f.Number()] = i
		m.fields = append(m.fields, f)
		m.zero = append(m.zero, zero)
		t.Fields = append(t.Fields, columns.Field{
			Name:    string(f.Name()),
			Type:    column,
			Message: string(of.FullName()),
			Number:  int32(f.Number()),
		})
	}

	switch {
	case len(t.Fields) == 0: // All that it can say is that it is there.
		t = columns.Type{Kind: columns.Boolean}
	case of.FullName() == "google.protobuf.Timestamp" && len(t.Fields) == 2:
		t = columns.Type{Kind: columns.TimestampTZ}
		m.timestamp = true
	case plain && slices.Contains(wrappers, of.FullName()) && len(t.Fields) == 1:
		t = t.Fields[0].Type
		m.wrapper = true
	}
	return t, m
}

var scalars = map[protoreflect.Kind]struct {
	column columns.Kind
	wire   protowire.Type
}{
	protoreflect.BoolKind:     {columns.Boolean, protowire.VarintType},
	protoreflect.EnumKind:     {columns.String, protowire.VarintType},
	protoreflect.Int32Kind:    {columns.Int, protowire.VarintType},
	protoreflect.Sint32Kind:   {columns.Int, protowire.VarintType},
	protoreflect.Int64Kind:    {columns.Long, protowire.VarintType},
	protoreflect.Sint64Kind:   {columns.Long, protowire.VarintType},
	protoreflect.Uint32Kind:   {columns.Long, protowire.VarintType},
	protoreflect.Uint64Kind:   {columns.Decimal, protowire.VarintType},
	protoreflect.Sfixed32Kind: {columns.Int, protowire.Fixed32Type},
	protoreflect.Fixed32Kind:  {columns.Long, protowire.Fixed32Type},
	protoreflect.Sfixed64Kind: {columns.Long, protowire.Fixed64Type},
	protoreflect.Fixed64Kind:  {columns.Decimal, protowire.Fixed64Type},
	protoreflect.FloatKind:    {columns.Float, protowire.Fixed32Type},
	protoreflect.DoubleKind:   {columns.Double, protowire.Fixed64Type},
	protoreflect.StringKind:   {columns.String, protowire.BytesType},
	protoreflect.BytesKind:    {columns.Binary, protowire.BytesType},
	protoreflect.MessageKind:  {columns.Binary, protowire.BytesType},
	protoreflect.GroupKind:    {columns.Binary, protowire.StartGroupType},
}

func (c *compiler) field(d protoreflect.FieldDescriptor) (field, columns.Type) {
	c.fields++
	f := field{FieldDescriptor: d, kind: d.Kind(), wire: scalars[d.Kind()].wire, repeated: d.Cardinality() == protoreflect.Repeated}
	t := columns.Type{Kind: scalars[f.kind].column}

	switch {
	case t.Kind == columns.Decimal:
		t.Precision = 20 // the digits of an unsigned number of 64 bits
	case d.Enum() != nil:
		f.symbols = map[uint64][]byte{}
		for i := d.Enum().Values().Len() - 1; i >= 0; i-- { // The first of aliases counts.
			f.symbols[uint64(d.Enum().Values().Get(i).Number())] = []byte(d.Enum().Values().Get(i).Name())
		}
	case d.IsMap(), d.Message() != nil && !slices.Contains(c.within, d.Message().FullName()) && len(c.within) < columns.MaxDepth && c.fields <= columns.MaxFields:
		t, f.message = c.message(d.Message())
	}

	// The keys of a map stay plain, since a converted value may be null.
	isKey := d.ContainingMessage().IsMapEntry() && d.Index() == 0
	if c.revision >= columns.ConnectTypes && !d.IsMap() && !isKey {
		t, f.convert = logicalColumn(&f, t)
	}

	if oneof := d.ContainingOneof(); oneof != nil && c.fields <= columns.MaxFields {
		for i := range oneof.Fields().Len() {
			if other := oneof.Fields().Get(i).Index(); other != d.Index() {
				f.oneof = append(f.oneof, other)
			}
		}
	}

	if d.IsMap() {
		return f, columns.MapOf(t.Fields[0].Type, t.Fields[1].Type)
	} else if f.repeated {
		return f, columns.ListOf(t)
	}
	return f, t
}

// read merges an encoded message into v.
func (m *message) read(r *logical.Reading, v columns.Value, in []byte) (_ columns.Value, err error) {
	if m.json != nil {
		r.Partial = r.Partial || v.Set // It was to be merged with an earlier part.
		return jsonText(m.json, in)
	}

	items := v.Items
	if items == nil {
		if items, err = r.Arena.Items(len(m.fields)); err != nil {
			return v, err
		}
		copy(items, m.zero)
	}

	for len(in) > 0 {
		number, wire, n := protowire.ConsumeTag(in)
		if n < 0 {
			return v, protowire.ParseError(n)
		}
		in = in[n:]

		if n = protowire.ConsumeFieldValue(number, wire, in); n < 0 {
			return v, protowire.ParseError(n)
		}

		if i, known := m.byNumber[number]; !known {
			r.Partial = true
		} else if err := m.fields[i].read(r, items, i, wire, in[:n]); err != nil {
			return v, source.In(string(m.fields[i].Name()), err)
		}
		in = in[n:]
	}

	for i := range m.fields {
		if len(items[i].Items) > 2 && m.fields[i].IsMap() {
			items[i] = columns.OfMap(items[i].Items)
		}
	}

	switch {
	case len(m.fields) == 0:
		return columns.OfBool(true), nil
	case m.wrapper:
		wrapped := items[0]
		wrapped.Items = items // A later part of the message is merged into them.
		return wrapped, nil
	case m.timestamp:
		seconds := items[0].Int
		nanos := items[1].Int
		const microsPerSecond, nanosPerMicro = 1_000_000, 1000
		const limit = math.MaxInt64 / (2 * microsPerSecond)
		if seconds > limit || seconds < -limit {
			return v, fmt.Errorf("a timestamp of %d seconds is out of range", seconds)
		}
		return columns.Value{Set: true, Int: seconds*microsPerSecond + nanos/nanosPerMicro, Items: items}, nil
	}
	return columns.OfItems(items), nil
}

// read takes one occurrence of a field, which is the one at a position of items.
func (f *field) read(r *logical.Reading, items []columns.Value, at int, wire protowire.Type, in []byte) error {
	if wire == protowire.BytesType {
		in, _ = protowire.ConsumeBytes(in) // The caller has checked the length.
	}
	packed := f.repeated && wire == protowire.BytesType && f.wire != protowire.StartGroupType
	if wire != f.wire && !packed {
		r.Partial = true
		return nil
	}

	for _, other := range f.oneof {
		items[other] = columns.Value{}
	}

	// A packed list has several values in one occurrence.
	for once := wire == f.wire; once || len(in) > 0; once = false {
		var before columns.Value
		if !f.repeated {
			before = items[at]
		}

		v, n, err := f.value(r, before, in)
		if err == nil && f.repeated {
			_, err = r.Arena.Items(1) // for its bound
		}
		in = in[n:]
		switch {
		case err != nil:
			return err
		case !f.repeated:
			items[at] = v
		case f.message != nil && f.IsMap():
			items[at].Items = append(items[at].Items, v.Items...)
		default:
			items[at].Items = append(items[at].Items, v)
		}
	}
	return nil
}

// value reads one value, and returns how many bytes that took.
func (f *field) value(r *logical.Reading, before columns.Value, in []byte) (v columns.Value, n int, err error) {
	var bits uint64
	n = len(in)
	switch f.wire {
	case protowire.VarintType:
		bits, n = protowire.ConsumeVarint(in)
	case protowire.Fixed64Type:
		bits, n = protowire.ConsumeFixed64(in)
	case protowire.Fixed32Type:
		var short uint32
		short, n = protowire.ConsumeFixed32(in)
		bits = uint64(short)
	case protowire.StartGroupType:
		in, _ = protowire.ConsumeGroup(f.Number(), in) // The caller has checked it.
	}

	switch {
	case n < 0:
		return v, 0, protowire.ParseError(n)
	case f.message != nil:
		v, err = f.message.read(r, before, in)
	default:
		r.Partial = r.Partial || before.Set && f.Message() != nil // It was to be merged with an earlier part.
		v, err = f.scalar(bits, in)
	}
	return v, n, err
}

func (f *field) scalar(bits uint64, bytes []byte) (columns.Value, error) {
	switch f.kind {
	case protoreflect.StringKind:
		return columns.OfText(bytes)
	case protoreflect.BytesKind, protoreflect.MessageKind, protoreflect.GroupKind:
		return columns.Value{Set: true, Bytes: bytes}, nil
	case protoreflect.BoolKind:
		return columns.OfBool(bits != 0), nil
	case protoreflect.EnumKind:
		if symbol := f.symbols[uint64(int32(bits))]; symbol != nil {
			return columns.OfBytes(symbol), nil
		}
		return columns.OfBytes(strconv.AppendInt(nil, int64(int32(bits)), 10)), nil
	case protoreflect.Int32Kind, protoreflect.Sfixed32Kind:
		return columns.OfInt(int64(int32(bits))), nil
	case protoreflect.Uint32Kind:
		return columns.OfInt(int64(uint32(bits))), nil
	case protoreflect.Sint32Kind:
		return columns.OfInt(protowire.DecodeZigZag(bits & math.MaxUint32)), nil
	case protoreflect.Sint64Kind:
		return columns.OfInt(protowire.DecodeZigZag(bits)), nil
	case protoreflect.Uint64Kind, protoreflect.Fixed64Kind:
		return columns.OfBytes(binary.BigEndian.AppendUint64(make([]byte, 8, 16), bits)), nil
	case protoreflect.FloatKind:
		return columns.OfFloat(float64(math.Float32frombits(uint32(bits)))), nil
	}
	return columns.OfInt(int64(bits)), nil // A double is held as its bits.
}
