package broker

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	otlp "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	spans "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
)

// collector takes spans as OpenTelemetry's does.
type collector struct {
	otlp.UnimplementedTraceServiceServer
	mu   sync.Mutex
	byID map[string]*spans.Span
}

func (c *collector) Export(_ context.Context, req *otlp.ExportTraceServiceRequest) (*otlp.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range req.ResourceSpans[0].ScopeSpans[0].Spans {
		c.byID[string(s.SpanId)] = s
	}
	return &otlp.ExportTraceServiceResponse{}, nil
}

// has looks for "span/part", "span key=value" and "span failed".
func (c *collector) has(wanted ...string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	found := map[string]bool{}
	for _, s := range c.byID {
		if p := c.byID[string(s.ParentSpanId)]; p != nil && p.StartTimeUnixNano <= s.StartTimeUnixNano && s.EndTimeUnixNano <= p.EndTimeUnixNano {
			found[p.Name+"/"+s.Name] = true
		}
		for _, a := range s.Attributes {
			found[s.Name+" "+a.Key+"="+a.Value.GetStringValue()] = true
		}
		if s.Status.GetCode() == spans.Status_STATUS_CODE_ERROR {
			found[s.Name+" failed"] = true
		}
	}
	for _, w := range wanted {
		if !found[w] {
			return fmt.Errorf("expected %q, found %v", w, found)
		}
	}
	return nil
}

func TestTracesReachACollector(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c, server := &collector{byID: map[string]*spans.Span{}}, grpc.NewServer()
	otlp.RegisterTraceServiceServer(server, c)
	go server.Serve(l)
	t.Cleanup(server.Stop)
	b := startBrokers(t, 1, "tracing.endpoint", "http://"+l.Addr().String(), "tracing.sample.ratio", "1", "message.max.bytes", "10000")[0]
	produceAndRead(t, b.KafkaAddr(), 10)

	odd, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddr()), kgo.ClientID("no\xffUTF-8"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	defer odd.Close()
	odd.ProduceSync(t.Context(), &kgo.Record{Topic: "counted", Value: make([]byte, 20000)})
	until(t, func() error {
		return c.has("Produce/validate", "Produce/shard", "Produce/replicate", "Produce/respond", "Produce messaging.destination.name=counted",
			"Produce failed", "Produce messaging.client.id=no\uFFFDUTF-8", "Fetch/plan", "Fetch/wait", "Fetch/load", "Fetch/respond",
			"Tier/build", "Tier/upload", "Tier/verify", "Tier/commit")
	})
}

func TestACollectorThatIsAwayHoldsNothingUp(t *testing.T) {
	b := startBrokers(t, 1, "tracing.endpoint", "http://"+freePort(t), "tracing.sample.ratio", "1")[0]
	produceAndRead(t, b.KafkaAddr(), 10)
}
