package datadir

import (
	"errors"
	"log/slog"
	"net"
	"testing"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

// After a power cut a broker's lease still stands, and a forwarder accepts connections at its address.
func TestAForwarderIsNoTwin(t *testing.T) {
	for _, twin := range []bool{false, true} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		store := memory.New()
		t.Cleanup(func() { _ = errors.Join(l.Close(), store.Close()) })
		if !twin {
			go func() {
				if conn, err := l.Accept(); err == nil {
					_ = conn.Close()
				}
			}()
		}
		before, err := metadata.Register(t.Context(), store, metadata.RegisterOptions{
			Broker: metadata.Broker{ID: 1, Replica: 7, KafkaHost: "127.0.0.1", KafkaPort: 1, PeerAddr: l.Addr().String()}, Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		if err := Vacant(t.Context(), store, 1, 7); errors.Is(err, ErrNumberInUse) != twin || !twin && err != nil {
			t.Errorf("with a twin: %v; found %v", twin, err)
		}
		if err := before.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}
