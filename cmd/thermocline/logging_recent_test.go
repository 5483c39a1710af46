package main

import (
	"io"
	"strings"
	"testing"
)

func TestTheLastLinesOfTheLogAreKept(t *testing.T) {
	log := newLogger(io.Discard, "info", "text").With("broker", 1)
	for range 3 * recentBytes / 1000 {
		log.Info(strings.Repeat("x", 1000))
	}
	log.Info("last")

	kept := string(log.Handler().(leveled).Recent())
	if len(kept) > 2*recentBytes || !strings.HasPrefix(kept, "time=") || !strings.HasSuffix(kept, "msg=last broker=1\n") {
		t.Errorf("expected whole lines up to the last, within the bound; found %d bytes that begin with %.40q", len(kept), kept)
	}
}
