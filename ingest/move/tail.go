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

	// A seal that takes sealTooSlow, and nearly as long as the one before, will never fit into a freeze. From
	// then on the shard's producers are held for holdFor and served for serveFor, holdsMax times at most.
	sealTooSlow = frozenMax / 2
	holdFor     = 3 * time.Second
	serveFor    = time.Second
	holdsMax    = 8
)

// shortenTail seals for as long as that shortens the freeze much.
func (m *Mover) shortenTail(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var holding sync.WaitGroup
	defer holding.Wait()
	defer cancel()
	hold := sync.OnceFunc(func() { holding.Go(func() { m.holdProducers(ctx) }) })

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
		if round > 0 && m.sealTook > max(sealTooSlow, before*3/4) && m.Pause != nil {
			hold()
		}
	}
	return nil
}

// holdProducers leaves a link without any room to the uploads, until ctx ends.
func (m *Mover) holdProducers(ctx context.Context) {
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
