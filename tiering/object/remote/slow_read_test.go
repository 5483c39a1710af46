package remote

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/tiering/object"
)

// pacedClient responds to a GET with one piece of the body each second.
type pacedClient struct {
	Client
	pieceBytes int
}

func (c pacedClient) Get(ctx context.Context, _ string, _, length int64, _ string) (*Response, error) {
	return &Response{Body: io.NopCloser(pacedBody{ctx, c.pieceBytes}), Length: length}, nil
}

type pacedBody struct {
	ctx        context.Context
	pieceBytes int
}

func (b pacedBody) Read(p []byte) (int, error) {
	select {
	case <-time.After(time.Second):
		return min(len(p), b.pieceBytes), nil
	case <-b.ctx.Done():
		return 0, b.ctx.Err()
	}
}

// Both reads need far longer than the timeout, and neither gets progressBytes in one piece.
func TestASlowReadTimesOutOnlyIfItTrickles(t *testing.T) {
	for name, c := range map[string]struct {
		bytesPerSecond int
		want           error
	}{
		"slow but steady": {300, nil},
		"a trickle":       {1, object.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := New(Config{
					Client:  pacedClient{newFake(), c.bytesPerSecond},
					Options: object.Options{Timeout: 10 * time.Second, Attempts: 1},
				})

				if n, err := store.GetRange(t.Context(), "segment", 0, make([]byte, 64<<10)); !errors.Is(err, c.want) {
					t.Errorf("expected the error %v, found %v after %d bytes", c.want, err, n)
				}
			})
		})
	}
}
