package broker

import (
	"reflect"
	"testing"
)

// make compat checks this of all exported types, but takes minutes.
func TestStoresStayComparable(t *testing.T) {
	if !reflect.TypeFor[Stores]().Comparable() {
		t.Error("programs written against f4d1283 may compare Stores: make a field that is a func, map or slice a pointer")
	}
}
