//go:build !race

package ingest

import (
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/wire"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
)

const (
	// longArray is the length of the one array that a shape makes long.
	longArray = 2000
	// anyRequest is what a request may allocate however small it is, with its connection.
	anyRequest = 128 << 10
)

// requestShape is a way to fill a request of any key.
type requestShape struct {
	// long is the path of the array that is long, if any.
	long string
	// names says what the strings are: "empty", "existing", "unknown", or "invalid" in the long array,
	// or "huge" outside of it. "huge parent" spares those of the request itself, such as its group.
	names string
	tags  int
}

func (s requestShape) fill(req kmsg.Request, row *metadata.Topic) {
	var serial int64
	wiretest.Filler{
		Length: func(path string) int {
			switch {
			case path == s.long:
				return longArray
			case s.names == "empty" && !strings.HasPrefix(s.long, path):
				return 0
			}
			return 1
		},
		Text: func(path string) string {
			serial++
			return s.text(path, serial, row)
		},
		Number: func(path string) int64 {
			serial++
			return s.number(path, serial)
		},
		Tags: func() int { return s.tags },
	}.Fill(req)
}

func (s requestShape) text(path string, serial int64, row *metadata.Topic) string {
	inLongArray := s.long != "" && strings.HasPrefix(path, s.long)
	switch {
	case s.names == "huge" && !inLongArray, s.names == "huge parent" && !inLongArray && strings.Count(path, ".") > 1:
		return strings.Repeat("\x01", 30_000) // Quoted in a message, each takes four bytes.
	case inLongArray && s.names == "empty":
		return ""
	case inLongArray && s.names == "unknown":
		return fmt.Sprint(serial)
	case inLongArray && s.names == "invalid":
		return fmt.Sprint(serial, "?")
	case strings.HasSuffix(path, "TopicID"):
		return string(row.ID[:])
	}
	return row.Name
}

// number mostly returns 0, which asks no request to wait, and is the first epoch of most things.
func (s requestShape) number(path string, serial int64) int64 {
	field := path[strings.LastIndex(path, ".")+1:]
	switch {
	case field == "Acks", field == "MaxRecords", field == "MaxBytes", field == "ValidateOnly":
		return 1
	case field == "ResourceType":
		return int64(kmsg.ConfigResourceTypeTopic)
	case field == "Generation":
		return -1
	case strings.HasPrefix(field, "Partition") && s.names != "existing":
		return serial
	}
	return 0
}

// shapesOf makes each array of a request long in turn.
func shapesOf(empty kmsg.Request) []requestShape {
	paths := map[string]bool{}
	wiretest.Filler{
		Length: func(path string) int {
			paths[path] = true
			return 1
		},
		Text: func(string) string { return "" }, Number: func(string) int64 { return 0 }, Tags: func() int { return 0 },
	}.Fill(empty)

	shapes := []requestShape{{names: "huge"}}
	for _, long := range slices.Sorted(maps.Keys(paths)) {
		shapes = append(shapes,
			requestShape{long, "empty", 0}, requestShape{long, "empty", 1}, requestShape{long, "empty", 10},
			requestShape{long, "existing", 0}, requestShape{long, "unknown", 0}, requestShape{long, "invalid", 0},
			requestShape{long, "huge", 0}, requestShape{long, "huge parent", 0})
	}
	return shapes
}

// allocatedFor returns what the process allocates until a frame is answered, or its connection closed.
func allocatedFor(t *testing.T, addr string, frame []byte) int64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)

	nc, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = nc.Close() }()
	if err := nc.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}

	var size uint32
	_, err = nc.Write(frame)
	if err == nil {
		err = binary.Read(nc, binary.BigEndian, &size)
	}
	if err == nil {
		_, err = io.CopyN(io.Discard, nc, int64(size))
	}
	if os.IsTimeout(err) {
		t.Fatal(err)
	}

	runtime.ReadMemStats(&after)
	return int64(after.TotalAlloc - before.TotalAlloc)
}

// For every key, from a user with all rights and from one with none: all that is allocated between
// a request's frame and its response, garbage included, is no more than the request is charged.
func TestRequestsAllocateNoMoreThanTheyAreCharged(t *testing.T) {
	for _, a := range startServer(t, newFakeCluster(1), nil).apis() {
		t.Run(a.Name, func(t *testing.T) {
			s := startGuarded(t)
			longest := strings.Repeat("t", metadata.TopicNameMax)
			create(t, s.testServer, longest, 2, nil)
			row := topicOf(t, s.testServer, longest)

			var charged atomic.Int64
			for _, served := range s.apis() {
				if served.Key == a.Key {
					watched := served
					watched.Handle = func(r *wire.Request) {
						charged.Store(r.Charged())
						served.Handle(r)
					}
					s.wire.Register([]wire.API{watched})
				}
			}

			users := map[string]string{"admin": s.addr, "nobody": s.listen("", "nobody")}
			for _, version := range slices.Compact([]int16{max(a.Min, a.Served), a.Max}) {
				for _, shape := range shapesOf(a.New()) {
					req := a.New()
					req.SetVersion(version)
					shape.fill(req, row)
					frame := kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)

					for user, addr := range users {
						charged.Store(0)
						allocated := allocatedFor(t, addr, frame)
						if allocated > charged.Load()+anyRequest {
							t.Errorf("version %d, %+v, from %s: %d KiB allocated and %d KiB charged; see API.EntryBytes", version, shape, user, allocated>>10, charged.Load()>>10)
						}
					}
				}
			}
		})
	}
}
