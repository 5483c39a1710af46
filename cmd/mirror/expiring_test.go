package mirror

import (
	"testing"
	"time"
)

// It may age from its upload, and so uncover the expired records behind it.
func TestABatchWithoutATimestampDoesNotStopRetention(t *testing.T) {
	const noTimestamp = -1
	p := &pair{retentionMillis: time.Hour.Milliseconds()}

	for timestamp, want := range map[int64]bool{noTimestamp: false, time.Now().UnixMilli(): true} {
		if found := p.stopsRetention(timestamp); found != want {
			t.Errorf("timestamp %d: expected %v, found %v", timestamp, want, found)
		}
	}
}
