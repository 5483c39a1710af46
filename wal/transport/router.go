package transport

import "fmt"

// The first byte of a request is its kind. Lines and Talks count theirs apart. Brokers of two
// releases exchange them, so none ever changes.
const (
	// On a Line:
	KindReaderV1 = 0x01 // a reader asks a leader (ingest/reader)
	KindReaderV2 = 0x02 // the same, with transactions
	KindReaderV3 = 0x03 // and with compaction's progress
	KindReaderV4 = 0x04 // and with the fetches that the reader has got
	KindRepair   = 0x80 // a copy of a damaged payload or snapshot (ingest/repair)
	KindWitness  = 0x90 // how far the peer's shards have come (ingest/insync/witness)

	// On a Talk:
	KindTransaction = 0x01 // joins, markers, and requests relayed for a third broker (ingest/accord)
	KindMove        = 'M'  // moves of partitions (ingest/move)
	KindReach       = 'R'  // whether the peer still sees the sender's registration (ingest/reach)
	KindLeaders     = 'L'  // which shards the peer leads, while the metadata store cannot tell (ingest/reach)
	KindBounds      = 'B'  // a reader's request, from a broker that writes tables (ingest/reader)
	KindShare       = 'S'  // the offsets of a share group in one shard (ingest/share_leader.go)
	KindTable       = 'T'  // the data files of some partitions, for the broker that commits a table (ingest/upkeep/tables)
	KindLease       = 0x91 // a replica's lease on its in-sync sets (ingest/insync/lease)
)

// The response to a request of an unknown kind, or to a malformed one, is a single byte. Readers
// and transactions take it for a version that the peer speaks.
const (
	unknownOnLine = KindReaderV2
	unknownOnTalk = KindTransaction
)

// LineHandler returns the response to a request that came over a Line, or false if the request
// is malformed. It runs on the line's goroutine, and may block.
type LineHandler func(from uint64, request []byte) (response []byte, ok bool)

// TalkHandler takes a request that came over a Talk, and must not block. It either calls respond
// exactly once, from any goroutine, or returns false because the request is malformed.
type TalkHandler func(from uint64, request []byte, respond func([]byte)) (ok bool)

// Route gives one kind of request its handler, which gets the request with its first byte.
// Exactly one of Line and Talk is set.
type Route struct {
	Kind byte
	Line LineHandler
	Talk TalkHandler
}

// Router is the table from the kind of a request to its handler. It never changes, so any
// goroutine may use it.
type Router struct {
	line [256]LineHandler
	talk [256]TalkHandler
}

// NewRouter returns the table of these routes. It refuses two handlers for one kind.
func NewRouter(routes []Route) (*Router, error) {
	r := &Router{}
	for _, route := range routes {
		var taken bool
		switch kind := route.Kind; {
		case (route.Line == nil) == (route.Talk == nil):
			return nil, fmt.Errorf("transport: the route of kind 0x%02x needs a handler either for a Line or for a Talk", kind)
		case route.Line != nil:
			taken = r.line[kind] != nil
			r.line[kind] = route.Line
		default:
			taken = r.talk[kind] != nil
			r.talk[kind] = route.Talk
		}
		if taken {
			return nil, fmt.Errorf("transport: requests of kind 0x%02x have two handlers: give the new one a kind of its own", route.Kind)
		}
	}
	return r, nil
}

// ServeLine is for Options.Answer. An empty request only keeps its line open, and gets an empty response.
func (r *Router) ServeLine(from uint64, request []byte) []byte {
	if len(request) == 0 {
		return nil
	}
	if handle := r.line[request[0]]; handle != nil {
		if response, ok := handle(from, request); ok {
			return response
		}
	}
	return []byte{unknownOnLine}
}

// ServeTalk is for Options.Talk.
func (r *Router) ServeTalk(from uint64, request []byte, respond func([]byte)) {
	if len(request) > 0 {
		if handle := r.talk[request[0]]; handle != nil && handle(from, request, respond) {
			return
		}
	}
	respond([]byte{unknownOnTalk})
}
