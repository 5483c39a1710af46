package ingest

import (
	"context"
	"time"

	"thermocline/ingest/yield"
)

// Yield holds cold work back while it slows producers down, until ctx ends.
func (s *Server) Yield(ctx context.Context) {
	const produceKey = 0
	var c yield.Controller
	tick := time.NewTicker(yield.Every)
	defer tick.Stop()
	requests, waited := s.wire.Answered(produceKey)
	cold := s.fetch.Stats().ColdBytes
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		r, w, sent := requests, waited, cold
		requests, waited = s.wire.Answered(produceKey)
		cold = s.fetch.Stats().ColdBytes
		s.settings.cfg.ColdPace.Store(c.Look(yield.Seen{Produces: requests - r, Delay: waited - w, Cold: cold - sent}))
	}
}
