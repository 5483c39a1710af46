package erasure

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/object/memory"
)

func TestTheAgeCountsUntilCachesHaveLetGo(t *testing.T) {
	const cached, term = 30 * time.Minute, 5*time.Minute + time.Second

	synctest.Test(t, func(t *testing.T) {
		s, store := &shard{}, memory.New(memory.Options{})
		s.remove(0)

		var inStore time.Time // the last time at which the store had the record
		for start := time.Now(); time.Since(start) < deadline; {
			e := eraser(s, store)
			e.o.Cached = func() time.Duration { return cached }
			lead(t.Context(), e, term)

			if e.Age() == 0 {
				if waited := time.Since(inStore); waited < cached || waited > cached+2*term {
					t.Errorf("expected the age to end %v after the deletion, found %v", cached, waited)
				}
				return
			}

			if first, _ := s.Garbage(); first != 0 {
				inStore = time.Now()
			}
			s.collect(e)
		}
		t.Error("the age has not ended while leaders changed")
	})
}
