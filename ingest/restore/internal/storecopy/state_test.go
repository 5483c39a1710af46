package storecopy

import (
	"bytes"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/batch"
)

// stateV1 must stay readable: copies outlive the binary that has written them.
const stateV1 = `{"v":1,"points":[` +
	`{"checkpoint":5,"owner":"a","checkpoint_at":"2026-01-01T00:00:00Z","as_of":"2026-01-01T00:00:05Z","shards":{"1":{"index":50}}},` +
	`{"checkpoint":90,"owner":"a","checkpoint_at":"2026-01-02T00:00:00Z","as_of":"2026-01-02T00:00:05Z","shards":{"1":{"index":900,"term":3,"listed":"x"}}}],` +
	`"coming":{"checkpoint":92,"owner":"a","checkpoint_at":"2026-01-02T00:02:00Z","as_of":"2026-01-02T00:02:05Z","shards":{"1":{"index":920}}},` +
	`"announced":{"91":1,"92":2},"continues":true}` + "\n"

func storeWithState(t *testing.T, text string) object.Store {
	store := memory.New(memory.Options{})
	must(t, store.Put(t.Context(), StateKey(cluster), bytes.NewReader([]byte(text)), object.PutOptions{CRC32C: object.CRC32C([]byte(text))}))
	return store
}

func TestStateFormat(t *testing.T) {
	store := storeWithState(t, stateV1)
	state, err := ReadState(t.Context(), store, cluster)
	must(t, err)
	must(t, writeState(t.Context(), store, cluster, state))

	written, err := readSmall(t.Context(), store, StateKey(cluster))
	must(t, err)
	if expected := strings.TrimSuffix(stateV1, "}\n") + `,"crc32c":"ed0a544e"}` + "\n"; string(written) != expected {
		t.Errorf("expected %s, found %s", expected, written)
	}

	for text, want := range map[string]error{`{"v":2}`: format.ErrVersion, `{"v":1,`: format.ErrCorrupt, `{}`: format.ErrCorrupt} {
		if _, err := ReadState(t.Context(), storeWithState(t, text), cluster); !errors.Is(err, want) {
			t.Errorf("%s: expected %v, found %v", text, want, err)
		}
	}
}

func TestAFlippedBitInEitherObjectLeavesTheState(t *testing.T) {
	want, err := ReadState(t.Context(), storeWithState(t, stateV1), cluster)
	must(t, err)
	want = &State{Points: want.Points}

	store := memory.New(memory.Options{})
	must(t, writeState(t.Context(), store, cluster, want))

	for _, key := range stateKeys(cluster) {
		for at := int64(0); store.Corrupt(key, at); at++ {
			if found, err := ReadState(t.Context(), store, cluster); err != nil || !reflect.DeepEqual(found, want) {
				t.Fatalf("byte %d of %s: expected %+v, found %+v and %v", at, key, want, found, err)
			}
			store.Corrupt(key, at)
		}
	}
}

func TestEachCheckpointHasItsLimit(t *testing.T) {
	store := storeWithState(t, stateV1)
	for _, c := range []struct {
		owner         string
		number, index uint64
	}{{"a", 3, 50}, {"a", 5, 50}, {"a", 80, 900}, {"a", 91, 920}, {"a", 93, 0}, {"restored", 91, 0}} {
		limit, err := ReadLimit(t.Context(), store, &format.Cut{Cluster: cluster, Owner: c.owner, Number: c.number})
		must(t, err)

		if (limit == nil) != (c.index == 0) || limit != nil && limit.Shards[1].Index != c.index {
			t.Errorf("checkpoint %d of %s: expected the index %d, found %+v", c.number, c.owner, c.index, limit)
		}
	}
}

func TestAStateThatNoCopierWritesIsDamage(t *testing.T) {
	for _, text := range []string{
		``,
		`{"v":1,"points":[null]}`,
		`{"v":1,"points":[],"coming":{}}`,
		`{"v":1,"points":[{"checkpoint":0,"owner":"a","shards":{"1":{"index":1}}}]}`,
		`{"v":1,"points":[{"checkpoint":1,"owner":"a"}]}`,
		`{"v":1,"points":[{"checkpoint":1,"owner":"a","shards":{"1":{"index":1}},"schemas":999999999999}]}`,
		`{"v":1,"points":[{"checkpoint":1,"owner":"a","shards":{"1":{"index":1}},"recent_ms":-1}]}`,
	} {
		_, err := ReadState(t.Context(), storeWithState(t, text), cluster)
		if !errors.Is(err, format.ErrCorrupt) || !strings.Contains(err.Error(), anotherCopy) {
			t.Errorf("%s: expected damage with a remedy, found %v", text, err)
		}
	}
}

func TestAPointThatLeavesSegmentsOutIsDamage(t *testing.T) {
	const first, last = 40, 50
	name := format.Name{Kind: format.KindSegment, Shard: 1, Term: 1, Number: first}
	cut := &format.Cut{Cluster: cluster, Number: 5, Snapshots: []format.CutSnapshot{{Object: format.Name{Kind: format.KindSnapshot, Shard: 1, Term: 1, Number: 2}}}}
	whole := map[uint32]Reach{1: {Index: last, Listed: name.Key()}}
	low := map[uint32]Reach{1: {Index: first - 1, Listed: name.Key()}}

	checkpoint, err := format.AppendCut(nil, cut)
	must(t, err)

	var store object.Store
	put := func(key string, body []byte) {
		must(t, store.Put(t.Context(), key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))
	}
	putSegment := func(merged bool) {
		var body bytes.Buffer
		w, err := format.NewWriter(&body, format.SegmentInfo{Cluster: cluster, Shard: 1, Term: 1, FirstIndex: first, LastIndex: last, Merged: merged})
		must(t, err)
		must(t, w.BeginPartition(1, format.Key{}, "t"))
		must(t, w.Add(batch.NewBuilder(batch.BuilderOptions{}).Add(1, nil, nil).Build()))
		_, err = w.Finish()
		must(t, err)
		put(format.ObjectKey(cluster, name.Key()), body.Bytes())
	}
	putState := func(key string, shards map[uint32]Reach) {
		must(t, WriteJSON(t.Context(), store, key, State{V: stateVersion, Points: []Point{{Checkpoint: cut.Number, Shards: shards}}}))
	}
	begin := func(shards map[uint32]Reach) {
		store = memory.New(memory.Options{})
		put(format.CutKey(cluster, cut.Number), checkpoint)
		putState(StateKey(cluster), shards)
	}

	// The checkpoint has neither rows nor its snapshot, so only what is said of the state counts.
	isRefused := func() bool {
		problems, err := Inspect(t.Context(), store, cluster)
		return errors.Is(err, format.ErrCorrupt) && strings.Contains(err.Error(), anotherCopy) ||
			slices.ContainsFunc(problems, func(p string) bool { return strings.Contains(p, anotherCopy) })
	}

	for _, short := range []map[uint32]Reach{{}, {2: {Index: 1}}, {1: {}}, low} {
		begin(short)
		if putSegment(false); !isRefused() {
			t.Errorf("%v: expected damage", short)
		}

		putState(spareKey(cluster), whole)
		if limit, err := ReadLimit(t.Context(), store, cut); err != nil || !maps.Equal(limit.Shards, whole) || isRefused() {
			t.Errorf("%v: expected the spare to count, found %v and %v", short, limit, err)
		}
	}

	if begin(low); isRefused() {
		t.Error("expected no damage if the last segment was lost")
	}
	if putSegment(true); isRefused() {
		t.Error("expected no damage if the last segment is a merged one")
	}
}
