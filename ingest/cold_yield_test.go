package ingest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/index"
	"thermocline/ingest/yield"
)

// No fetch shows a backfill. If it were not counted, the producers' delay beside it would pass for their calm.
func TestABackfillYieldsToProducers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rig := newReplayRig(t, history{1, 1, 1}, index.Options{})
		defer rig.close()
		go rig.s.Yield(t.Context())

		cl, err := kgo.NewClient(rig.client(kgo.DefaultProduceTopic("history"), kgo.ProducerLinger(0))...)
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()

		// The backfill is under way when the producer begins.
		pace := rig.reader.Pace()
		for range 10 {
			pace.Backfilled.Add(100 << 20)
			<-time.After(yield.Every)
		}

		for range 15 {
			pace.Backfilled.Add(10 << 20)
			if err := cl.ProduceSync(t.Context(), kgo.StringRecord("x")).FirstErr(); err != nil {
				t.Fatal(err)
			}
			<-time.After(yield.Every / 10)
		}

		if found := pace.Load(); found != yield.Least {
			t.Errorf("expected cold work to be held to %d bytes a second, found %d", yield.Least, found)
		}
	})
}
