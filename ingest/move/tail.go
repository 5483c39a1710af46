package move

import (
	"context"
	"time"
)

const (
	// Before a freeze the shard is sealed until that takes less than sealQuick, sealsMax times at
	// most: what comes in meanwhile is sealed while writers wait. After a seal of more than
	// sealSlow, another one is tried even if it gains little.
	sealQuick = 200 * time.Millisecond
	sealSlow  = time.Second
	sealsMax  = 8
)

// shortenTail seals for as long as that shortens the freeze much.
func (m *Mover) shortenTail(ctx context.Context) error {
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
