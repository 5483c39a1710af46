package move

import (
	"context"
	"testing"
	"time"
)

// timedSeals is a shard whose seals take the given times.
type timedSeals struct {
	Shard
	now  time.Time
	left []time.Duration
}

func (s *timedSeals) Seal(context.Context) error {
	s.now, s.left = s.now.Add(s.left[0]), s.left[1:]
	return nil
}

// What has come in during the last seal is sealed while writers wait.
func TestAnEarlierMoveDoesNotCutTheSealsShort(t *testing.T) {
	shard := &timedSeals{left: []time.Duration{900 * time.Millisecond, 100 * time.Millisecond}}
	m := &Mover{Options: Options{Shard: shard, Now: func() time.Time { return shard.now }}}
	m.sealTook = 100 * time.Millisecond

	if err := m.shortenTail(t.Context()); err != nil || len(shard.left) > 0 {
		t.Errorf("expected a second, short seal, found that the last took %v, and the error %v", m.sealTook, err)
	}
}
