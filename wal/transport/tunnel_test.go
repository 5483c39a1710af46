package transport

import (
	"errors"
	"io"
	"net"
	"testing"
)

// TestTunnels: several of one peer are open side by side; without the secret, or to a
// broker that wants none, there is none.
func TestTunnels(t *testing.T) {
	w := newWorld(t)
	w.add(1, func(o *Options) { o.Tunnel = func(c net.Conn) { _, _ = io.Copy(c, c) } })
	w.add(3, nil)
	o := Options{ClusterID: "test", Replica: 2, Members: w.members, Secrets: [][]byte{testSecret}}
	var open []net.Conn
	for range 3 {
		c, err := DialTunnel(t.Context(), o, 1)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		open = append(open, c)
	}
	for i, c := range open {
		echo := []byte{0xff}
		if _, err := c.Write([]byte{byte(i)}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(c, echo); err != nil || echo[0] != byte(i) {
			t.Errorf("tunnel %d: found %v, %v", i, echo, err)
		}
	}
	if _, err := DialTunnel(t.Context(), o, 3); !errors.Is(err, ErrHandshake) {
		t.Errorf("to a broker without tunnels: expected a refusal, found %v", err)
	}
	o.Secrets = [][]byte{[]byte("another secret")}
	if _, err := DialTunnel(t.Context(), o, 1); !errors.Is(err, ErrHandshake) {
		t.Errorf("with another secret: expected a refusal, found %v", err)
	}
}
