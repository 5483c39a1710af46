package mirror

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlySilenceOrACancellationEndsAResponse(t *testing.T) {
	const deadline, bytes = 10 * time.Second, 5

	for name, c := range map[string]struct {
		// pause comes before each byte.
		pause, cancelAfter time.Duration
		want               error
	}{
		"slow":      {pause: 9 * time.Second, cancelAfter: time.Hour},
		"silent":    {pause: 11 * time.Second, cancelAfter: time.Hour, want: os.ErrDeadlineExceeded},
		"cancelled": {pause: 9 * time.Second, cancelAfter: 20 * time.Second, want: os.ErrDeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			conn := &patientConn{Conn: near}

			sent := make(chan error)
			go func() {
				var err error
				for n := 0; n < bytes && err == nil; n++ {
					<-time.After(c.pause)
					_, err = far.Write([]byte{1})
				}
				sent <- err
			}()

			cancelling := time.AfterFunc(c.cancelAfter, func() { _ = conn.SetReadDeadline(time.Now()) })
			defer cancelling.Stop()

			setting := conn.SetReadDeadline(time.Now().Add(deadline))
			if _, err := io.ReadFull(conn, make([]byte, bytes)); setting != nil || !errors.Is(err, c.want) {
				t.Errorf("%s: expected %v, found %v and %v", name, c.want, setting, err)
			}

			_ = conn.Close()
			if err := <-sent; (err == nil) != (c.want == nil) {
				t.Errorf("%s: the sender has ended with %v", name, err)
			}
		})
	}
}
