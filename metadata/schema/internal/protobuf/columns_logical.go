package protobuf

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"thermocline/metadata/schema/columns"
	"thermocline/metadata/schema/internal/logical"
)

// logicalColumn returns the column of one value of a field, and what converts that value, which may be nil.
func logicalColumn(f *field, plain columns.Type) (columns.Type, logical.Convert) {
	// A message that stays encoded is binary, and is not to be taken for the bytes of a decimal.
	if f.Message() != nil && f.message == nil {
		return plain, nil
	}

	parameters := metaParams(f)
	names := []string{parameters["connect.name"]}
	if m := f.Message(); m != nil && m.Name() == "VariableScaleDecimal" { // The converter drops the namespace.
		names = append(names, logical.VariableScaleDecimal)
	} else if m != nil {
		names = append(names, string(m.FullName()))
	}

	for _, name := range names {
		if t, convert := logical.Of(name, parameters, plain); convert != nil {
			return t, convert
		}
	}
	return plain, nil
}

// convert replaces the plain values of logical types within a message. It runs when the whole record has been read,
// because a message may come in several parts.
func (m *message) convert(r *logical.Reading, v columns.Value) {
	for _, i := range m.converted {
		f := &m.fields[i]
		if !f.repeated {
			v.Items[i] = f.converted(r, v.Items[i])
			continue
		}

		elements := v.Items[i].Items
		if f.IsMap() {
			for at := 1; at < len(elements); at += 2 {
				elements[at] = f.message.fields[1].converted(r, elements[at])
			}
			continue
		}

		for at := range elements {
			elements[at] = f.converted(r, elements[at])
		}
	}
}

func (f *field) converted(r *logical.Reading, v columns.Value) columns.Value {
	switch {
	case !v.Set:
	case f.convert != nil:
		return f.convert(r, v)
	case f.message != nil:
		f.message.convert(r, v)
	}
	return v
}

// metaParams returns the params of a field's option confluent.field_meta.
func metaParams(f protoreflect.FieldDescriptor) map[string]string {
	const fieldMeta, params, key, value = 1088, 2, 1, 2

	// The option is an extension in a schema that came as text, and unknown bytes in one that came as a descriptor.
	options, err := proto.MarshalOptions{AllowPartial: true}.Marshal(f.Options())
	if err != nil {
		return nil
	}

	found := map[string]string{}
	for _, meta := range occurrences(options, fieldMeta) {
		for _, entry := range occurrences(meta, params) {
			keys, values := occurrences(entry, key), occurrences(entry, value)
			if len(keys) == 1 && len(values) == 1 {
				found[string(keys[0])] = string(values[0])
			}
		}
	}
	return found
}

// occurrences returns the strings or messages that an encoded message has under a number.
func occurrences(encoded []byte, wanted protowire.Number) (found [][]byte) {
	for {
		number, wire, size := protowire.ConsumeField(encoded)
		if size < 0 {
			return found
		}

		if number == wanted && wire == protowire.BytesType {
			_, _, tagSize := protowire.ConsumeTag(encoded)
			content, _ := protowire.ConsumeBytes(encoded[tagSize:])
			found = append(found, content)
		}
		encoded = encoded[size:]
	}
}
