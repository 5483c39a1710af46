package transport

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestAConnectionMayBeIdleAfterALargePayload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		go func() { _, _ = near.Write(make([]byte, progressBytes)) }()

		r := &timedReader{from: far, conn: far}
		r.start()
		if _, err := io.ReadFull(r, make([]byte, progressBytes)); err != nil {
			t.Fatal(err)
		}
		if err := r.stop(); err != nil {
			t.Fatal(err)
		}

		time.AfterFunc(2*frameTimeout, func() { _ = near.Close() })
		if _, err := io.ReadAll(r); err != nil {
			t.Errorf("expected to wait until the peer closes, found %v", err)
		}
	})
}
