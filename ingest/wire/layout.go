package wire

import (
	"bytes"
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// layout says how a value of a request is encoded in one version. With it a request can be
// measured before it is decoded (footprint.go).
type layout struct {
	kind layoutKind
	// size is what the decoded value takes without what it points to. For a fixed one, that is
	// also what its encoding takes.
	size int
	// parts are the fields of a structure, or the one element of an array or an optional value.
	parts []layout
}

type layoutKind uint8

const (
	fixedValue layoutKind = iota
	stringValue
	bytesValue
	arrayValue
	structValue
	optionalValue
)

// layoutOf learns the layout of an empty request whose version is set.
//
// kmsg's types have their fields in the order of the encoding, but do not say in which versions
// a field exists or whether it is tagged. So each field is changed, and the encoder shows it.
func layoutOf(empty kmsg.Request) *layout {
	l := prober{empty}.layout(reflect.ValueOf(empty).Elem())
	return &l
}

// prober changes the values of one request, and looks at its encoding.
type prober struct{ request kmsg.Request }

func (p prober) encode() []byte { return p.request.AppendTo(nil) }

// layout describes v, which is a part of the request that is encoded.
func (p prober) layout(v reflect.Value) layout {
	l := layout{size: int(v.Type().Size())}
	switch {
	case v.Kind() == reflect.String, v.Type() == reflect.TypeFor[*string]():
		l.kind = stringValue
	case v.Type() == reflect.TypeFor[[]byte]():
		l.kind = bytesValue
	case v.Kind() == reflect.Slice:
		setLength(v, 1)
		l.kind, l.parts = arrayValue, []layout{p.layout(v.Index(0))}
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		l.kind, l.parts = optionalValue, []layout{p.layout(v.Elem())}
	case v.Kind() == reflect.Struct:
		l.kind, l.parts = structValue, p.fields(v)
	}
	return l
}

// fields describes the fields of a structure that the version has, without the tagged ones.
func (p prober) fields(v reflect.Value) (fields []layout) {
	isRequest := v.Addr().Interface() == any(p.request)
	for i := range v.NumField() {
		name := v.Type().Field(i).Name
		if name == "UnknownTags" || name == "Version" && isRequest {
			continue
		}

		// With its default, a tagged field is left out and so cannot disturb the next probe.
		field := v.Field(i)
		original := reflect.ValueOf(field.Interface())
		if p.isUntagged(field) {
			fields = append(fields, p.layout(field))
		}
		field.Set(original)
	}
	return fields
}

// isUntagged tells whether the version has a field at a fixed place.
func (p prober) isUntagged(field reflect.Value) bool {
	setDefaults(field)

	switch kind := field.Kind(); {
	case kind == reflect.String, kind == reflect.Slice, field.Type() == reflect.TypeFor[*string]():
		// A tagged field pays for its tag with the first element.
		var sizes [3]int
		for n := range sizes {
			setLength(field, n)
			sizes[n] = len(p.encode())
		}
		return sizes[1] > sizes[0] && sizes[1]-sizes[0] == sizes[2]-sizes[1]

	case kind == reflect.Pointer:
		before := len(p.encode())
		field.Set(reflect.New(field.Type().Elem()))
		return len(p.encode()) > before

	case kind == reflect.Struct:
		if !p.request.IsFlexible() {
			return true // If the version lacks it, none of its fields is found.
		}
		const emptyTag = 2 // its key and its size
		before := len(p.encode())
		field.FieldByName("UnknownTags").Addr().Interface().(*kmsg.Tags).Set(100, nil)
		return len(p.encode()) == before+emptyTag
	}

	before := p.encode()
	change(field)
	after := p.encode()
	return len(after) == len(before) && !bytes.Equal(after, before)
}

// setLength gives a string or a slice n elements, and makes it null for 0 if it can be. Structures
// get their defaults.
func setLength(v reflect.Value, n int) {
	switch text := string(make([]byte, n)); {
	case n == 0:
		v.SetZero()
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.ValueOf(&text))
	case v.Kind() == reflect.String:
		v.SetString(text)
	default:
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			setDefaults(v.Index(i))
		}
	}
}

func setDefaults(v reflect.Value) {
	if structure, ok := v.Addr().Interface().(interface{ Default() }); ok {
		structure.Default()
	}
}

// change gives a value of a fixed size another value.
func change(v reflect.Value) {
	switch {
	case v.CanInt():
		v.SetInt(v.Int() ^ 1)
	case v.CanUint():
		v.SetUint(v.Uint() ^ 1)
	case v.CanFloat():
		v.SetFloat(v.Float() + 1)
	case v.Kind() == reflect.Bool:
		v.SetBool(!v.Bool())
	default: // a UUID
		change(v.Index(0))
	}
}
