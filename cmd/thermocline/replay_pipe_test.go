package main

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"
)

func TestASignalEndsAWriteThatNobodyReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		reader, pipe := io.Pipe()
		defer func() { _ = reader.Close() }()

		ctx, interrupt := context.WithCancel(t.Context())
		out := &interruptible{ctx: ctx, out: pipe}
		interrupt()

		go func() { _, _ = io.ReadFull(reader, make([]byte, 4)) }()
		if n, err := out.Write([]byte("read")); n != 4 || err != nil {
			t.Errorf("expected a write that has a reader to finish, found %d bytes and %v", n, err)
		}

		for range 2 {
			if _, err := out.Write([]byte("unread")); !errors.Is(err, context.Canceled) {
				t.Errorf("expected the interruption, found %v", err)
			}
		}
	})
}
