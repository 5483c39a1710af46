package bench

import (
	"strings"
	"testing"
	"time"
)

// A cluster that refuses the topic gets no load, and the error says what was tried.
func TestRemoteClusterWithoutTopics(t *testing.T) {
	sink, err := NewSink("small", 1)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = sink.Close() }()
	var out strings.Builder
	err = Run(t.Context(), Options{Bootstrap: []string{sink.Addr()}, Duration: time.Millisecond, Out: &out})
	if err == nil || !strings.Contains(err.Error(), "creating the topic thermocline-bench-") || strings.Contains(out.String(), rowProduce) {
		t.Errorf("found %v after:\n%s", err, &out)
	}
}
