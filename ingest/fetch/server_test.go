package fetch

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/index"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
)

var (
	dial         = wiretest.Dial
	eventually   = wiretest.Eventually
	fetchRequest = ingesttest.FetchRequest
	records      = ingesttest.Records
)

func ask(w *wiretest.Client, req *kmsg.FetchRequest) *kmsg.FetchResponse {
	w.T.Helper()
	return wiretest.Ask[*kmsg.FetchResponse](w, req)
}

// testServer serves fetches alone. Tests append to its replicas directly.
type testServer struct {
	*ingesttest.Server
	fetch *Handler
}

func startServer(t *testing.T, cluster *ingesttest.Cluster, change func(*Options)) *testServer {
	t.Helper()
	return startGuarded(t, cluster, wire.Guard{}, change)
}

func startGuarded(t *testing.T, cluster *ingesttest.Cluster, guard wire.Guard, change func(*Options)) *testServer {
	t.Helper()
	s := ingesttest.NewServer(cluster, wire.Options{Guard: guard, NewSession: func() any { return new(Conn) }})
	o := Options{
		Partitions: s.Partitions, Wire: s.Wire, Conn: func(r *wire.Request) *Conn { return r.Session().(*Conn) },
		MaxBytes: 55 << 20, Sessions: 1000, HotMemory: 512 << 20, ColdMemory: 256 << 20, ColdPace: new(index.Pace),
		Logger: s.Logger, Now: time.Now,
	}
	if change != nil {
		change(&o)
	}
	h := New(o)
	s.Start(t, h.API(), func() {
		if h.Close(); !h.Idle() {
			t.Errorf("fetches still wait, read the store (%d reads) or hold memory (%d bytes hot, %d cold)", h.coldReads.fetcher().Waiting(), h.hotMemory.held(), h.coldReads.memory.held())
		}
	})
	return &testServer{s, h}
}

// waiting counts the fetches that are under way.
func (s *testServer) waiting() int { return int(s.Wire.Stats().Waiting) }

// fill appends one batch for each value.
func fill(t *testing.T, s *testServer, row *metadata.Topic, p int32, values ...string) {
	t.Helper()
	for _, v := range values {
		s.Cluster.Replicas[row.Shards[p]].Produce(t, partition.Key{Topic: row.ID, Partition: p}, v)
	}
}

func topicOf(t *testing.T, s *testServer, name string) *metadata.Topic {
	t.Helper()
	row, ok := s.Cluster.TopicByName(name)
	if !ok {
		t.Fatalf("no topic %s", name)
	}
	return row
}

func keyOf(row *metadata.Topic) partition.Key { return partition.Key{Topic: row.ID} }
