package broker

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
)

// The uploads here never end, so nothing but the cancellation can open the shard.
func TestAShardOpensAfterACancellationWhileItsUploadsHang(t *testing.T) {
	t.Parallel()
	s := startFirstSite(t, 1, "tiering.segment.ms", "3600000")
	b := s.brokers[0]
	s.must(createTopicAt(t, b, "t"))
	p := s.promotion(func() error { return nil })

	uploading, testEnded := make(chan struct{}, 1), t.Context().Done()
	s.links[0].SetHook(func(op faulty.Op) error {
		if op.Kind == object.OpPut && format.LayoutOf(op.Key).Folder == format.KindSegment.Folder() {
			select {
			case uploading <- struct{}{}:
			default:
			}
			<-testEnded
		}
		return nil
	})
	s.must(client(t, b.KafkaAddr()).ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())

	ctx, interrupt := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, _, err := p.Planned(ctx, time.Hour)
		ended <- err
	}()

	s.awaitClosed(b)
	<-uploading
	interrupt()
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "takes writes again") {
		t.Fatalf("expected the promotion to be given up, found %v", err)
	}

	cl := client(t, b.KafkaAddr(), kgo.RecordDeliveryTimeout(time.Second), kgo.DisableIdempotentWrite())
	until(t, func() error { return cl.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr() })
}
