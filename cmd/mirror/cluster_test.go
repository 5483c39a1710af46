package mirror

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestATopicIsFetchedByNameOnlyIfItHasNoID(t *testing.T) {
	fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	must(t, err)
	t.Cleanup(fake.Close)
	source := connect(t, fake.ListenAddrs()[0])
	must(t, source.raw.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr())

	r := read{log: &log{topic: "t", end: 1}, lastEpoch: -1}
	if source.fetch(t.Context(), &r); r.err != nil || len(r.batches) != 1 {
		t.Errorf("expected a batch, found %d and %v", len(r.batches), r.err)
	}

	// By its name, a topic that was made anew would pass for the old one.
	r.id = kadm.TopicID{1}
	if source.fetch(t.Context(), &r); !errors.Is(r.err, kerr.UnknownTopicID) {
		t.Errorf("expected an unknown id, found %d batches and %v", len(r.batches), r.err)
	}
}
