package broker

import (
	"reflect"
	"testing"
)

// make compat checks this of all exported types, but takes minutes.
// reflect.TypeFor[Stores]().Comparable() would crash the linker of Go 1.26.
func TestStoresStayComparable(t *testing.T) {
	if !reflect.ValueOf(new(Stores)).Elem().Type().Comparable() {
		t.Error("programs written against f4d1283 may compare Stores: make a field that is a func, map or slice a pointer")
	}
}
