package marker

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	rows "thermocline/metadata/memory"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// hanging is a store whose reads get no response.
type hanging struct{ object.Store }

func (hanging) GetRange(ctx context.Context, key string, _ int64, _ []byte) (int, error) {
	<-ctx.Done()
	return 0, object.Ended(ctx, "get", key)
}

// Writes resume some 6 s after a restart's wait for the store, and are to do so within 10 s.
func TestARestartWaitsOnceForAStoreThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		empty, began := memory.New(memory.Options{}), time.Now()
		if !Responds(t.Context(), empty) || Responds(t.Context(), hanging{empty}) {
			t.Fatal("expected a missing marker to be a response, and silence to be none")
		}
		m := New(hanging{empty}, rows.New(), "c", slog.New(slog.DiscardHandler))
		m.Resume(true)
		m.Hurry()
		if err := m.Start(t.Context()); err != nil || m.Doubt() == nil || time.Since(began) > 3*time.Second {
			t.Errorf("expected a start in doubt within 3 s, found %v and the doubt %v after %v", err, m.Doubt(), time.Since(began))
		}
	})
}
