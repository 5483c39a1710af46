package schema

import (
	"strings"
	"testing"
	"time"
)

func TestCommentsThatAreNotClosedAreRefusedQuickly(t *testing.T) {
	s := Schema{Text: strings.Repeat("/* ", MaxBytes/3)}

	start := time.Now()
	_, err := Parse(s, nil)
	took := time.Since(start)

	// It takes milliseconds. A search from each comment to the text's end takes some 20 seconds.
	if err == nil || took > 5*time.Second {
		t.Errorf("expected a quick refusal, found %v after %v", err, took)
	}
}
