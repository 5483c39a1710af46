package wiretest

import (
	"reflect"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Filler makes requests of any key. Its functions get the path of a field, such as
// ".Topics.Partitions", and return its value.
type Filler struct {
	// Length is that of an array; -1 leaves it, or an optional structure, null.
	Length func(path string) int
	// Text is a string, a byte array, or the beginning of a UUID.
	Text   func(path string) string
	Number func(path string) int64
	// Tags is how many unknown tagged fields the next structure gets.
	Tags func() int
}

// Fill sets all fields of a request but its version.
func (f Filler) Fill(req kmsg.Request) {
	version := req.GetVersion()
	f.fill(reflect.ValueOf(req).Elem(), "")
	req.SetVersion(version)
}

func (f Filler) fill(v reflect.Value, path string) {
	switch to := v.Addr().Interface().(type) {
	case *kmsg.Tags:
		const firstUnknown = 20
		for i := range f.Tags() {
			to.Set(uint32(firstUnknown+i), nil)
		}
	case *string:
		*to = f.Text(path)
	case **string:
		*to = new(f.Text(path))
	case *[]byte:
		*to = []byte(f.Text(path))
	case *[16]byte:
		copy(to[:], f.Text(path))
	default:
		f.fillKind(v, path)
	}
}

func (f Filler) fillKind(v reflect.Value, path string) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			f.fill(v.Field(i), path+"."+v.Type().Field(i).Name)
		}
	case reflect.Slice:
		if n := f.Length(path); n >= 0 {
			v.Set(reflect.MakeSlice(v.Type(), n, n))
		}
		for i := range v.Len() {
			f.fill(v.Index(i), path)
		}
	case reflect.Pointer:
		if f.Length(path) >= 0 {
			v.Set(reflect.New(v.Type().Elem()))
			f.fill(v.Elem(), path)
		}
	case reflect.Bool:
		v.SetBool(f.Number(path)%2 != 0)
	default:
		v.Set(reflect.ValueOf(f.Number(path)).Convert(v.Type()))
	}
}
