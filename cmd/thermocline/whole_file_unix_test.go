//go:build unix

package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestTheWaitForAPipesReaderCanBeEnded(t *testing.T) {
	name := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(name, 0o600); err != nil {
		t.Fatal(err)
	}

	ended, end := context.WithCancel(t.Context())
	end()
	if _, err := createWhole(ended, name); !errors.Is(err, context.Canceled) {
		t.Errorf("expected the signal's error, found %v", err)
	}

	read := make(chan string)
	go func() {
		all, _ := os.ReadFile(name)
		read <- string(all)
	}()
	f, err := createWhole(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteString("records")
	if err, got := f.finish(err), <-read; err != nil || got != "records" {
		t.Errorf("the reader has got %q: %v", got, err)
	}
}
