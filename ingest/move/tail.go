package move

import (
	"context"
	"sync"
	"time"

	"thermocline/wal/sleep"
)

const (
	// Before a freeze the shard is sealed until that takes less than sealQuick, sealsMax times at
	// most: what comes in meanwhile is sealed while writers wait. After a seal of more than
	// sealSlow, another one is tried even if it gains little.
	sealQuick = 200 * time.Millisecond
	sealSlow  = time.Second
	sealsMax  = 8

	// An overloaded broker holds the shard's producers for holdFor and then serves them for serveFor, holdsMax times at most.
	// A hold adds to the second or two that they wait anyway, so each is short.
	holdFor  = 750 * time.Millisecond
	serveFor = 500 * time.Millisecond
	holdsMax = 32
	// holdDelay is the producers' mean delay from which on they are held. Below it, links still have room for the seals.
	holdDelay = time.Second
)

// shortenTail seals for as long as that shortens the freeze much.
func (m *Mover) shortenTail(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var holding sync.WaitGroup
	defer holding.Wait()
	defer cancel()
	if m.Pause != nil {
		holding.Go(func() { m.holdProducers(ctx) })
	}

	for round := range sealsMax {
		began, before := m.Now(), m.sealTook
		if err := m.Shard.Seal(ctx); err != nil {
			return err
		}

		m.sealTook = m.Now().Sub(began)
		gainsLittle := round > 0 && m.sealTook > before/2
		if m.sealTook < sealQuick || gainsLittle && m.sealTook < sealSlow {
			break
		}
	}
	return nil
}

// holdProducers leaves a full link to the uploads, until ctx ends. They would be hardly faster than the
// producers there, and the move that relieves the broker would wait for minutes.
func (m *Mover) holdProducers(ctx context.Context) {
	before := m.Pace.read()
	if !sleep.For(ctx, overloadWindow) || !m.Pace.read().overloadedSince(before, holdDelay) {
		return
	}

	for range holdsMax {
		began := m.Now()
		resume := m.Pause()
		sleep.For(ctx, holdFor)
		resume()
		m.Stats.FrozenNanos.Add(int64(m.Now().Sub(began)))

		if !sleep.For(ctx, serveFor) {
			return
		}
	}
}
