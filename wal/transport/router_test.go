package transport

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// The handlers of these tests repeat their sender and request, and find one that ends in "!" malformed.

func echoLine(from uint64, request []byte) ([]byte, bool) {
	return fmt.Appendf(nil, "line %d %s", from, request), !strings.HasSuffix(string(request), "!")
}

func echoTalk(from uint64, request []byte, respond func([]byte)) bool {
	if strings.HasSuffix(string(request), "!") {
		return false
	}
	respond(fmt.Appendf(nil, "talk %d %s", from, request))
	return true
}

func TestRouter(t *testing.T) {
	r, err := NewRouter([]Route{{Kind: 'a', Line: echoLine}, {Kind: 'a', Talk: echoTalk}, {Kind: 'b', Line: echoLine}, {Kind: 'c', Talk: echoTalk}})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ request, onLine, onTalk string }{
		{"a1", "line 7 a1", "talk 7 a1"},
		{"b", "line 7 b", "\x01"},
		{"c", "\x02", "talk 7 c"},
		{"a!", "\x02", "\x01"},
		{"\xff", "\x02", "\x01"},
		{"", "", "\x01"},
	} {
		if got := r.ServeLine(7, []byte(c.request)); string(got) != c.onLine {
			t.Errorf("%q on a Line: expected %q, found %q", c.request, c.onLine, got)
		}
		var got []string
		r.ServeTalk(7, []byte(c.request), func(response []byte) { got = append(got, string(response)) })
		if !slices.Equal(got, []string{c.onTalk}) {
			t.Errorf("%q on a Talk: expected %q once, found %q", c.request, c.onTalk, got)
		}
	}
}

func TestRouterRefusesBadRoutes(t *testing.T) {
	for _, c := range []struct {
		routes []Route
		want   string
	}{
		{[]Route{{Kind: KindRepair, Line: echoLine}, {Kind: KindRepair, Line: echoLine}}, "0x80 have two handlers"},
		{[]Route{{Kind: KindMove, Talk: echoTalk}, {Kind: KindMove, Talk: echoTalk}}, "0x4d have two handlers"},
		{[]Route{{Kind: KindMove}}, "0x4d needs a handler"},
		{[]Route{{Kind: KindMove, Line: echoLine, Talk: echoTalk}}, "0x4d needs a handler"},
	} {
		if _, err := NewRouter(c.routes); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("expected an error with %q, found %v", c.want, err)
		}
	}
}
