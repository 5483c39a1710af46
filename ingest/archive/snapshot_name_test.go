package archive

import (
	"errors"
	"testing"

	"thermocline/tiering/format"
	"thermocline/tiering/object/memory"
)

// Shards that are idle come to the same index, so that alone does not tell their snapshots apart.
func TestASnapshotUnderAnothersNameIsCorrupt(t *testing.T) {
	x := newArchiving(t, memory.New(memory.Options{}))
	x.turn(t.Context(), x.due)
	own, err := format.ParseName(x.points(10).Object)
	if err != nil {
		t.Fatal(err)
	}

	otherShard, otherIndex := own, own
	otherShard.Shard++
	otherIndex.Number++

	for name, want := range map[format.Name]error{own: nil, otherShard: format.ErrCorrupt, otherIndex: format.ErrCorrupt} {
		body := &objectFile{ctx: t.Context(), store: x.objects, key: format.ObjectKey("c", own.Key())}
		if _, _, err := ReadSnapshot(body, "c", name.Key()); !errors.Is(err, want) {
			t.Errorf("%s: expected %v, found %v", name.Key(), want, err)
		}
	}
}
