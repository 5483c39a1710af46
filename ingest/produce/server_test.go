package produce

import (
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/wire"
	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

var (
	dial           = wiretest.Dial
	eventually     = wiretest.Eventually
	testBatch      = ingesttest.Batch
	produceRequest = ingesttest.ProduceRequest
	produced       = ingesttest.Produced
	writeSequence  = ingesttest.WriteSequence
)

// testServer serves produce requests alone.
type testServer struct {
	*ingesttest.Server
	coordinator coordinator
	handler     *Handler

	mu    sync.Mutex
	conns []*Conn
}

func startServer(t *testing.T, cluster *ingesttest.Cluster) *testServer {
	t.Helper()
	s := &testServer{}
	s.Server = ingesttest.NewServer(cluster, wire.Options{RequestMemory: wire.LeastRequestMemory, NewSession: s.newConn})
	defaults := settings.NewValues(nil, nil, nil)
	h := New(Options{
		Partitions: s.Partitions, Wire: s.Wire, Conn: func(r *wire.Request) *Conn { return r.Session().(*Conn) },
		Settings:        func(topic *metadata.Topic) settings.Topic { return defaults.Topic(topic.Config) },
		Transactions:    &s.coordinator,
		MaxUncompressed: 128 << 20, Now: time.Now,
	})
	s.handler = h
	s.Start(t, h.API(), nil)
	return s
}

func (s *testServer) newConn() any {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = append(s.conns, new(Conn))
	return s.conns[len(s.conns)-1]
}

// firstError returns the first error code in a response, or 0.
func firstError(resp kmsg.Response) int16 {
	for _, topic := range resp.(*kmsg.ProduceResponse).Topics {
		for _, p := range topic.Partitions {
			if p.ErrorCode != 0 {
				return p.ErrorCode
			}
		}
	}
	return 0
}
