package tables

import (
	"bytes"
	"slices"
	"testing"

	"thermocline/tiering/object"
)

// Judged by its older versions alone, the whole table would seem to have expired.
func TestABackupWhoseNewestVersionIsDamagedIsNotSwept(t *testing.T) {
	p := newUpserts(t)
	p.commitRecord("ann", "1")
	since := p.clock.UnixMilli()

	last, _, err := p.newest(t.Context(), p.Prefix(p.topic))
	must(t, err)
	key, text := p.Prefix(p.topic)+metadataName(last+1), []byte("damaged")
	must(t, p.store.Put(t.Context(), key, bytes.NewReader(text), object.PutOptions{CRC32C: object.CRC32C(text)}))

	before := p.store.Keys()
	if err := p.SweepBackups(t.Context(), since, nil); !Damaged(err) {
		t.Errorf("expected damage, found %v", err)
	}
	if after := p.store.Keys(); !slices.Equal(after, before) {
		t.Errorf("expected the objects %v, found %v", before, after)
	}
}
