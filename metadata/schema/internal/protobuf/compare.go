package protobuf

import (
	"google.golang.org/protobuf/reflect/protoreflect"

	"thermocline/metadata/schema/internal/source"
)

// encodings maps the types that read each other's bytes to one of them.
var encodings = map[protoreflect.Kind]protoreflect.Kind{
	protoreflect.Int32Kind:    protoreflect.Int64Kind,
	protoreflect.Uint32Kind:   protoreflect.Int64Kind,
	protoreflect.Uint64Kind:   protoreflect.Int64Kind,
	protoreflect.BoolKind:     protoreflect.Int64Kind,
	protoreflect.EnumKind:     protoreflect.Int64Kind,
	protoreflect.Sint32Kind:   protoreflect.Sint64Kind,
	protoreflect.Sfixed32Kind: protoreflect.Fixed32Kind,
	protoreflect.Sfixed64Kind: protoreflect.Fixed64Kind,
	protoreflect.StringKind:   protoreflect.BytesKind,
}

func encoding(f protoreflect.FieldDescriptor) protoreflect.Kind {
	if kind, ok := encodings[f.Kind()]; ok {
		return kind
	}
	return f.Kind()
}

type comparison struct {
	found source.Problems
	// pending are pairs of a reader's and a writer's message, and seen all that were ever among them.
	pending [][2]protoreflect.MessageDescriptor
	seen    map[[2]protoreflect.MessageDescriptor]bool
}

// Reads returns why s cannot read all messages that were written with another schema.
func (s *Schema) Reads(writer *Schema) source.Problems {
	c := &comparison{seen: map[[2]protoreflect.MessageDescriptor]bool{}}
	if r, w := s.file.Package(), writer.file.Package(); r != w {
		c.found.Addf("the reader's package is %q, the writer's %q", r, w)
		return c.found
	}

	c.declarations(s.file.Messages(), writer.file.Messages())
	for i := 0; i < len(c.pending); i++ {
		r, w := c.pending[i][0], c.pending[i][1]
		c.found.Below(string(r.FullName()), c.message(r, w))
	}
	return c.found
}

func (c *comparison) add(r, w protoreflect.MessageDescriptor) {
	if pair := [2]protoreflect.MessageDescriptor{r, w}; !c.seen[pair] {
		c.seen[pair] = true
		c.pending = append(c.pending, pair)
	}
}

// declarations wants each of the writer's messages in the reader, since any may be the type of a record.
func (c *comparison) declarations(readers, writers protoreflect.MessageDescriptors) {
	for i := range writers.Len() {
		w := writers.Get(i)
		switch r := readers.ByName(w.Name()); {
		case w.IsMapEntry():
		case r == nil:
			c.found.Addf("the reader lacks the message %s", w.FullName())
		default:
			c.add(r, w)
			c.declarations(r.Messages(), w.Messages())
		}
	}
}

func oneof(f protoreflect.FieldDescriptor) protoreflect.Name {
	if o := f.ContainingOneof(); o != nil && !o.IsSynthetic() {
		return o.Name()
	}
	return ""
}

func byNumber(m protoreflect.MessageDescriptor) map[protoreflect.FieldNumber]protoreflect.FieldDescriptor {
	fields := map[protoreflect.FieldNumber]protoreflect.FieldDescriptor{}
	for i := range m.Fields().Len() {
		fields[m.Fields().Get(i).Number()] = m.Fields().Get(i)
	}
	return fields
}

// keptOneofs maps the writer's oneofs to those that the reader still has, under whatever name. If such
// a oneof lacks a field, the reader cannot tell a record with that field from one in which none is set.
func keptOneofs(reader, writer protoreflect.MessageDescriptor) map[protoreflect.Name]protoreflect.Name {
	readers := byNumber(reader)
	kept := map[protoreflect.Name]protoreflect.Name{}

	for i := range writer.Fields().Len() {
		w := writer.Fields().Get(i)
		r := readers[w.Number()]
		switch name := oneof(w); {
		case name == "" || kept[name] != "":
		case reader.Oneofs().ByName(name) != nil:
			kept[name] = name
		case r != nil:
			kept[name] = oneof(r)
		}
	}
	return kept
}

func (c *comparison) message(reader, writer protoreflect.MessageDescriptor) (found source.Problems) {
	readers, writers := byNumber(reader), byNumber(writer)
	kept := keptOneofs(reader, writer)

	for i := range writer.Fields().Len() {
		var here source.Problems
		w := writer.Fields().Get(i)
		switch r := readers[w.Number()]; {
		case r == nil && w.Cardinality() == protoreflect.Required:
			here.Addf("the writer requires this field, and the reader lacks it")
		case r == nil && kept[oneof(w)] != "":
			here.Addf("the reader's oneof %s lacks this field of the writer's", kept[oneof(w)])
		case r != nil:
			here = c.field(r, w)
		}
		found.Below(string(w.Name()), here)
	}

	first := map[protoreflect.Name]protoreflect.FieldDescriptor{} // of the writer, in each of the reader's oneofs
	for i := range reader.Fields().Len() {
		var here source.Problems
		r := reader.Fields().Get(i)
		switch w, other := writers[r.Number()], first[oneof(r)]; {
		case r.Cardinality() == protoreflect.Required && (w == nil || w.Cardinality() != protoreflect.Required):
			here.Addf("the reader requires this field, and the writer does not")
		case w == nil || oneof(r) == "":
		case other == nil:
			first[oneof(r)] = w
		case oneof(w) == "" || oneof(w) != oneof(other):
			here.Addf("the writer may set both this field and %s, of which the reader's oneof %s keeps one", other.Name(), oneof(r))
		}
		found.Below(string(r.Name()), here)
	}
	return found
}

func typeName(f protoreflect.FieldDescriptor) string {
	switch {
	case f.IsMap():
		return "map"
	case f.Message() != nil:
		return string(f.Message().FullName())
	case f.Enum() != nil:
		return string(f.Enum().FullName())
	}
	return f.Kind().String()
}

func (c *comparison) field(r, w protoreflect.FieldDescriptor) (found source.Problems) {
	// Some tools write a map as the list of entries that it is on the wire.
	named := r.Message() != nil && !r.IsMap() && !w.IsMap() || r.Enum() != nil && w.Enum() != nil
	switch {
	case encoding(r) != encoding(w), named && typeName(r) != typeName(w), r.IsMap() != w.IsMap() && !r.IsList() && !w.IsList():
		found.Addf("number %d is of the type %s in the reader, and %s in the writer", r.Number(), typeName(r), typeName(w))
	case r.Message() != nil:
		c.add(r.Message(), w.Message())
	case r.IsList() != w.IsList() && encoding(r) != protoreflect.BytesKind:
		found.Addf("number %d is repeated in only one of the two, and lists of numbers are encoded in another way", r.Number())
	}
	return found
}
