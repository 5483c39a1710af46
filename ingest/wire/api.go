package wire

import (
	"cmp"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// maxKey is the largest API key that may be registered.
const maxKey = 92

// API is one API key: which versions are served, and by whom. ApiVersions and those of
// SASL are this package's own.
type API struct {
	Key  int16
	Name string
	// Min and Max are advertised; versions below Served are refused although they
	// are advertised (Produce: clients look for version 0 to find codecs).
	Min, Served, Max int16
	// Records: the request carries records and may be as large as
	// socket.request.max.bytes.
	Records bool
	// Shape, if set, judges a request's body before it is decoded.
	Shape func(body []byte, version int16) error
	// EntryBytes is what the handler may allocate for each element of the request's arrays, with
	// its part of the response. 0 is a default that suits most.
	EntryBytes int
	// Hidden: answered, but not advertised.
	Hidden bool
	// New returns an empty request to decode into.
	New func() kmsg.Request
	// Handle answers the request, now or later, exactly once. It runs on the
	// connection's reader.
	Handle func(r *Request)

	// layouts has one for each version. It is learned when that version first comes.
	layouts []func() *layout
}

// withDefaults returns the API as a server's table has it.
func (a API) withDefaults() *API {
	a.Served = max(a.Served, a.Min)
	a.EntryBytes = cmp.Or(a.EntryBytes, defaultEntryBytes)

	a.layouts = nil
	for version := range a.Max + 1 {
		a.layouts = append(a.layouts, sync.OnceValue(func() *layout {
			empty := a.New()
			empty.SetVersion(version)
			return layoutOf(empty)
		}))
	}
	return &a
}

// Handle completes a with the handler of a typed request.
func Handle[T kmsg.Request](a API, empty func() T, handle func(r *Request, req T)) API {
	a.New = func() kmsg.Request { return empty() }
	a.Handle = func(r *Request) { handle(r, r.Message.(T)) }
	return a
}

// greeting tells the API keys that come before a login, or make it.
func greeting(key int16) bool {
	return key == apiVersionsKey || key == saslHandshakeKey || key == saslAuthenticateKey
}

// table finds an API by its key.
type table [maxKey + 1]*API

func (t *table) find(key int16) *API {
	if key < 0 || key > maxKey {
		return nil
	}
	return t[key]
}
