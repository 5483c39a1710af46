package remote

import (
	"context"
	"errors"
	"strings"
	"testing"

	"thermocline/tiering/object"
)

// A full bucket makes brokers delete early, and operators lower their retention.
func TestTheSourceOfKeysIsNeverAFullBucket(t *testing.T) {
	for _, code := range []string{CodeNoKeys, CodeKeysUnavailable} {
		failure := &Failure{Code: code, Err: errors.New("STS: failed to get rate limit token, retry quota exceeded")}

		err := classify(t.Context(), t.Context(), "put", "key", failure)
		if errors.Is(err, object.ErrFull) || strings.Contains(err.Error(), "retention") {
			t.Errorf("%s: found %v", code, err)
		}
	}
}

func TestARequestThatEndsWhileItWaitsForKeysNamesTheirSource(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	err := classify(ctx, ctx, "put", "key", &Failure{Code: CodeKeysUnavailable, Err: errors.New("STS is not available")})
	if !errors.Is(err, context.Canceled) || !errors.Is(err, object.ErrUnavailable) || !strings.Contains(err.Error(), "STS") {
		t.Errorf("found %v", err)
	}
}
