package bench

import (
	"errors"
	"io"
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

func TestMistakesAreRefusedBeforeATopicIsCreated(t *testing.T) {
	sink, err := NewSink("small", 1)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = sink.Close() }()
	for want, o := range map[string]Options{
		"write a positive one": {Duration: -time.Second},
		"10m or less":          {Duration: 24 * time.Hour},
		rowAck10:               {Only: []string{"latency"}},
	} {
		o.Bootstrap, o.Out = []string{sink.Addr()}, io.Discard
		if err := Run(t.Context(), o); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("found %v, expected %q in it", err, want)
		}
	}
}

func TestClosedOutputEndsTheRun(t *testing.T) {
	reader, out := io.Pipe()
	_ = reader.Close()
	err := Run(t.Context(), Options{Dir: t.TempDir(), BucketDir: t.TempDir(), Only: []string{"no such row"}, Out: out})
	if !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("found %v, expected the failed write", err)
	}
}
