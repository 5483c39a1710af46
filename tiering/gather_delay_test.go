package tiering_test

import (
	"math/rand"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
)

// No new run wakes the sealer, or pushes the others out of the young ones.
func TestAnIdleShardIsGatheredAfterTheDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := tieringtest.New(1)
		o := gathering(s, memory.New(memory.Options{}))
		o.GatherDelay, o.Tick = time.Minute, time.Second

		sealer := start(t, o)
		settle(t, sealer)
		roll(t, s, sealer, rand.New(rand.NewSource(1)), 64, 20)
		settle(t, sealer)

		// A look within the delay must not begin it anew.
		<-time.After(o.GatherDelay / 2)
		settle(t, sealer)
		<-time.After(o.GatherDelay * 3 / 4)

		if sealer.Stats().GatheredBytes == 0 {
			t.Error("expected the data to be gathered, found nothing moved")
		}
	})
}

// One partition with a short retention must not send the consumers of its neighbours to the store.
func TestDeadRecordsWaitForTheDelayBesideLiveOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := tieringtest.New(1)
		o := gathering(s, memory.New(memory.Options{}))
		o.GatherDelay, o.Tick = 30*time.Minute, time.Minute

		sealer := start(t, o)
		settle(t, sealer)
		<-time.After(50 * time.Minute)
		roll(t, s, sealer, rand.New(rand.NewSource(1)), 16, 4)
		settle(t, sealer)
		s.Delete(1)
		s.Delete(2)

		<-time.After(20 * time.Minute)
		if moved := sealer.Stats().GatheredBytes; moved > 0 {
			t.Fatalf("expected the hourly look to leave the young runs alone, found %d bytes moved", moved)
		}

		<-time.After(time.Hour)
		if sealer.Stats().GatheredBytes == 0 {
			t.Error("expected the next look to move what lives, found nothing moved")
		}
	})
}

// Work can become due after the last step, as when a run is committed just before the request.
func TestSettleWaitsForWhatHasBecomeDueSinceTheLastStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var passed atomic.Int64
		s := tieringtest.New(1)
		o := gathering(s, memory.New(memory.Options{}))
		o.GatherDelay, o.Tick = time.Minute, time.Hour
		o.Now = func() time.Time { return time.Unix(1e9, passed.Load()) }

		sealer := start(t, o)
		settle(t, sealer)
		roll(t, s, sealer, rand.New(rand.NewSource(1)), 64, 20)
		settle(t, sealer)
		synctest.Wait()

		passed.Add(int64(o.GatherDelay))
		settle(t, sealer)
		if sealer.Stats().GatheredBytes == 0 {
			t.Error("expected the data to be gathered, found nothing moved")
		}
	})
}
