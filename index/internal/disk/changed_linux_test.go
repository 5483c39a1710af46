package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"thermocline/tiering/format"
)

// Its bytes would be sent unchecked, and busy consumers can keep a file open for long.
func TestAChangedFileIsNotSharedThoughItIsOpen(t *testing.T) {
	root := t.TempDir()
	c, await := openOnDisk(t, root)

	body := []byte("segment")
	c.Offer(Fill{Key: key(1), Body: bytes.NewReader(body), Release: func() {}, Stored: time.Now(), Sealed: true, CRC32C: format.Checksum(body)})
	await("the segment is written", func() bool { return c.HasSealed(key(1)) })

	first := c.OpenSealed(key(1))
	if first == nil {
		t.Fatal("expected the unchanged file to be opened")
	}
	defer first.Release()

	if err := os.WriteFile(filepath.Join(root, first.of.name), []byte("changed"), 0o600); err != nil {
		t.Fatal(err)
	}
	if second := c.OpenSealed(key(1)); second != nil {
		second.Release()
		t.Error("a second response has got the changed file")
	}
}

// Where a checked read goes through the page cache, the damage that it has found stays there.
func TestAnOpenFileIsSentNoFurtherOnceItsDamageIsFound(t *testing.T) {
	root := t.TempDir()
	c, await := openOnDisk(t, root)

	body := []byte("segment")
	c.Offer(Fill{Key: key(1), Body: bytes.NewReader(body), Release: func() {}, Stored: time.Now(), Sealed: true, CRC32C: format.Checksum(body)})
	await("the segment is written", func() bool { return c.HasSealed(key(1)) })

	held := c.OpenSealed(key(1))
	defer held.Release()
	if err := os.WriteFile(filepath.Join(root, held.of.name), make([]byte, 2*PageBytes), 0o600); err != nil {
		t.Fatal(err)
	}

	p := make([]byte, len(body))
	if from, to, err := c.Read(key(1), 0, p); from == to || err != nil {
		t.Fatalf("expected the checked read to leave all to the store, found %q: %v", p, err)
	}
	if _, err := held.ReadAt(p, 0); err == nil {
		t.Errorf("expected an error for the response that has the file, found %q", p)
	}
}
