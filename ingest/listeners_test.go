package ingest

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// TestAnswersNameTheirListener: whatever names another broker gives its address on the
// listener that was asked, or none.
func TestAnswersNameTheirListener(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "t", 1, nil)
	c, row := s.cluster, topicOf(t, s, "t")
	c.Mu.Lock()
	c.Live = append(c.Live, metadata.Broker{ID: 2, KafkaHost: "host-IN", Listeners: []metadata.Endpoint{{Listener: "IN", Host: "host-IN"}, {Listener: "OUT", Host: "host-OUT"}}})
	c.Leaders[1] = 2
	c.Mu.Unlock()
	r := c.Replicas[1]
	r.Mu.Lock()
	r.Lead = shard.Leadership{Term: fakeTerm - 1}
	r.Mu.Unlock()
	for name, times := range map[string]int{"IN": 1, "OUT": 1, "PLAINTEXT": 0} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		go s.Serve(l, wire.Listener{Name: name})
		w := dial(t, l.Addr().String())
		for _, req := range []kmsg.Request{
			&kmsg.MetadataRequest{Version: 9}, &kmsg.DescribeClusterRequest{}, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "g"},
			produceRequest(10, row, 0, -1, testBatch(batch.None, "x")), fetchRequest(16, row, 0),
		} {
			if got := fmt.Sprint(ask[kmsg.Response](w, req)); strings.Count(got, "host-") != times || strings.Count(got, "host-"+name) != times {
				t.Errorf("%s on %s: %s", kmsg.NameForKey(req.Key()), name, got)
			}
		}
		// The row of broker 1 is one of an older binary, which has PLAINTEXT alone.
		if m := ask[*kmsg.MetadataResponse](w, &kmsg.MetadataRequest{Version: 9}); len(m.Brokers) != 1 {
			t.Errorf("on %s: brokers %v", name, m.Brokers)
		}
	}
}
