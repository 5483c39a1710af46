package shard

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"thermocline/wal"
	"thermocline/wal/transport"
)

// The transport logs every failure of a Load but that one, so it must hide no fault of the disk.
func TestOnlyATrimmedLogMakesAPayloadTrimmed(t *testing.T) {
	for cause, want := range map[error]bool{wal.ErrTrimmed: true, syscall.EIO: false} {
		read := func(uint64, uint64) ([]byte, error) { return nil, fmt.Errorf("reading: %w", cause) }
		table := newPayloadTable(NewBuffers(1<<20, true), 1<<20, read)

		_, err := table.send(5, 1, 100, 0).Load()
		if !errors.Is(err, cause) || errors.Is(err, transport.ErrPayloadTrimmed) != want {
			t.Errorf("expected %q, and that it counts as trimmed: %v; found %v", cause, want, err)
		}
	}
}
