package ingest

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/index"
	"thermocline/tiering/object/faulty"
)

// With a delay the client leaves while its fetch waits for the store, and without one between two fetches.
func TestAConsumerThatDisconnectsTakesNoShareOfTheCache(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Second} {
		synctest.Test(t, func(t *testing.T) {
			rig := newReplayRig(t, history{partitions: 4, segments: 2, batches: 64}, index.Options{})
			defer rig.close()
			rig.store.SetLink(faulty.Link{FirstByte: delay})

			cl, err := kgo.NewClient(rig.client(kgo.ConsumeTopics("history"))...)
			if err != nil {
				t.Fatal(err)
			}
			startTogether(cl)
			<-time.After(100 * time.Millisecond)

			reading := rig.reader.Stats().Streams
			cl.Close()
			<-time.After(3 * time.Second)

			if left := rig.reader.Stats().Streams; reading != 4 || left != 0 {
				t.Errorf("delay %v: expected 4 streams and then none, found %d and %d", delay, reading, left)
			}
		})
	}
}
