package ingest

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"thermocline/ingest/yield"
	"thermocline/wal/sleep"
)

// Yield holds cold work back while it slows producers down, until ctx ends.
func (s *Server) Yield(ctx context.Context) {
	const produceKey = 0
	var c yield.Controller
	tick := time.NewTimer(sleep.UntilNext(yield.Every))
	defer tick.Stop()
	requests, waited := s.Produced()
	other := cmp.Or(s.settings.cfg.OtherColdBytes, new(atomic.Int64))
	backfilled := &s.settings.cfg.ColdPace.Backfilled
	coldWork := func() int64 { return s.fetch.ColdWork() + other.Load() + backfilled.Load() }
	cold := coldWork()
	for {
		select {
		case <-tick.C:
			tick.Reset(sleep.UntilNext(yield.Every))
		case <-ctx.Done():
			return
		}
		r, w, sent := requests, waited, cold
		requests, waited = s.Produced()
		cold = coldWork()
		seen := yield.Seen{Produces: requests - r, Delay: waited - w, Cold: cold - sent, Idle: requests == r && s.wire.Unanswered(produceKey) == 0}
		s.settings.cfg.ColdPace.Store(c.Look(seen))
	}
}
