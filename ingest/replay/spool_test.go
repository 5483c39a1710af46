package replay

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"thermocline/wal/batch"
)

// Else a long merge would copy the whole topic into TMPDIR.
func TestAFileIsRemovedOnceItsRecordsAreTaken(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("TMPDIR", dir)
	l := newLiving(t)
	l.write(0, nil, 1)
	l.write(1, nil, 2)
	l.upload(true)
	l.snapshot()

	var left []int
	_, err := l.several(Options{From: Always, To: Forever}, "events").merge(t.Context(), toSink(func(string, int32, int64, *batch.Record) error {
		files, err := filepath.Glob(filepath.Join(dir, "*", "*"))
		left = append(left, len(files))
		return err
	}), 0)

	if want := []int{1, 0}; err != nil || !slices.Equal(left, want) {
		t.Errorf("expected %v files, found %v, %v", want, left, err)
	}
}

// Else a long merge would go through files once it has read as much as its memory holds.
func TestAChunkThatIsTakenLeavesItsMemoryToTheNext(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	const chunk = "records"
	shared := newSpool(int64(len(chunk)+chunkOverhead), 1)

	for i := range 2 {
		read := &spooled{spool: shared}
		if err := errors.Join(read.add(1, []byte(chunk)), read.seal()); err != nil || read.path != "" {
			t.Fatalf("read %d: expected no file, found %q, %v", i, read.path, err)
		}
		if _, err := read.take(); err != nil {
			t.Fatal(err)
		}
	}
}

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

// A chunk that the buffer still holds fails at the end, and a larger one as it is added.
func TestAFailedWriteToAFileIsReported(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())

	for _, size := range []int{1, 2 * fileBufferBytes} {
		read := &spooled{spool: newSpool(0, 1)}
		if err := read.add(1, []byte("first")); err != nil {
			t.Fatal(err)
		}

		read.buffer.Reset(fullDisk{})
		err := errors.Join(read.add(2, make([]byte, size)), read.seal())
		if !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "Set TMPDIR") {
			t.Errorf("a chunk of %d bytes: expected the disk's error with advice, found %v", size, err)
		}
	}
}

// The first header is kept in memory, so it is not read again.
func TestEachDamagedByteOfAFileIsNoticed(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	const chunk = "records"

	for at := fileHeaderBytes; at < 2*(fileHeaderBytes+len(chunk)); at++ {
		read := &spooled{spool: newSpool(0, 1)}
		written := errors.Join(read.add(1, []byte(chunk)), read.add(2, []byte(chunk)), read.seal())
		body, err := os.ReadFile(read.path)
		if err := errors.Join(written, err); err != nil {
			t.Fatal(err)
		}

		body[at] ^= 1
		if err := os.WriteFile(read.path, body, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err = read.take(); err == nil {
			_, err = read.take()
		}
		if err == nil || !strings.Contains(err.Error(), "not those that were written") {
			t.Errorf("byte %d: expected the damage to be named, found %v", at, err)
		}
	}
}
