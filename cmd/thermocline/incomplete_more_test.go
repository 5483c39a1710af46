package main

import (
	"errors"
	"os"
	"testing"
)

// Who reads the pipe has only the exit code to tell that records are missing.
func TestAReplayIntoAPipeKeepsItsError(t *testing.T) {
	for _, want := range []error{recordsLostError{errors.New("all else was read")}, errors.New("not everything was read")} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}

		pipe := &wholeFile{File: w}
		if err := errors.Join(pipe.finish(want), r.Close()); !errors.Is(err, want) {
			t.Errorf("expected %v, found %v", want, err)
		}
	}
}
