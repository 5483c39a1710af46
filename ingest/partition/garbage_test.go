package partition

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"thermocline/tiering/format"
)

func runName(n uint64) format.Name {
	return format.Name{Kind: format.KindRun, Shard: 7, Term: 5, Number: n, Random: n}
}

// merge commits a run over the segments that are in none, or over all runs.
func (d *driver) merge(garbage ...format.Name) (*CommitRun, error) {
	d.t.Helper()
	m := d.s.Manifest()
	c := &CommitRun{Run: format.RunRow{ID: 1, Level: 1, Pages: 1, Size: 65536}, Garbage: garbage}
	for _, r := range m.Runs {
		c.Run.ID = max(c.Run.ID, r.ID+1)
	}
	c.Run.Key, c.Fence.Key = runName(uint64(c.Run.ID)).Key(), format.Name{Kind: format.KindFence, Shard: 7, Number: uint64(c.Run.ID)}.Key()
	if l0 := m.LevelZero(); len(l0) > 0 {
		c.Run.First, c.Run.Last = l0[0].ID, l0[len(l0)-1].ID
	} else {
		c.Run.First, c.Run.Last = m.Runs[0].First, m.Runs[len(m.Runs)-1].Last
		for _, r := range m.Runs {
			c.Replaces = append(c.Replaces, r.ID)
		}
	}
	_, err := d.do(c)
	return c, err
}

// trimmed is a Set with something of everything that version 4 has.
func trimmed(t testing.TB) *driver {
	d := sampleSlots(t)
	a := key(5, 0)
	d.create(a)
	d.must(&Produce{Key: a, Batch: plain(10, 1)})
	d.tier()
	d.must(&Produce{Key: a, Batch: plain(10, 1)})
	if _, err := d.merge(runName(90), runName(91)); err != nil {
		t.Fatal(err)
	}
	d.time += 1000
	if _, err := d.merge(runName(92)); err != nil {
		t.Fatal(err)
	}
	ref := d.view(a).Ref
	d.must(&MoveLogStarts{Starts: []LogStart{{Ref: ref, Offset: 4, Freed: 30}}})
	d.must(&MarkCleaned{Partitions: []Cleaned{{Ref: ref, UpTo: 8, Bytes: 20, Freed: 1}}})
	return d
}

func TestTrimmedImageGolden(t *testing.T) {
	path := filepath.Join("testdata", "image-v4.bin")
	d := trimmed(t)
	image := imageOf(t, d.s)
	if *update {
		if err := os.WriteFile(path, image, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(golden, image) || image[4] != 4 {
		t.Fatalf("the image of version 4 has changed: expected %d bytes, found %d", len(golden), len(image))
	}
	s := restored(t, d.s.opt, golden)
	want(t, "image", string(imageOf(t, s)), string(golden))
	want(t, "commits with garbage", len(s.Garbage()), 2)
	for i, g := range s.Garbage() {
		o := d.s.Garbage()[i]
		if g.Index != o.Index || g.AgeMilli != o.AgeMilli || !slices.Equal(g.Names, o.Names) {
			t.Fatalf("garbage: expected %+v, found %+v", o, g)
		}
	}
	ref := d.view(key(5, 0)).Ref
	b, o := s.Bounds([]format.PartitionRef{ref}, nil)[0], d.s.Bounds([]format.PartitionRef{ref}, nil)[0]
	want(t, "cold from", b.ColdFrom, o.ColdFrom)
	want(t, "cleaned to", b.CleanedTo, int64(8))
	want(t, "clean bytes", b.CleanBytes, int64(20))
	want(t, "cold bytes", b.ColdBytes, o.ColdBytes)
}

func TestGarbageWaitsUntilCollected(t *testing.T) {
	d := newDriver(t, Options{})
	d.create(key(1, 0))
	var at []uint64
	for i := range uint64(3) {
		d.must(&Produce{Key: key(1, 0), Batch: plain(1, 1)})
		d.tier()
		if _, err := d.merge(runName(100 + i)); err != nil {
			t.Fatal(err)
		}
		at = append(at, d.index)
	}
	d.pass(3000)
	g := d.s.Garbage()
	want(t, "commits", len(g), 3)
	want(t, "names", d.s.Stats().GarbageNames, 3)
	want(t, "age", g[0].AgeMilli, int64(3000))
	want(t, "name", g[1].Names[0], runName(101))
	d.must(&Collected{UpTo: at[1], Spared: at[:1]})
	g = d.s.Garbage()
	want(t, "commits", len(g), 2)
	want(t, "spared", g[0].Index, at[0])
	d.must(&Collected{UpTo: at[2]})
	want(t, "commits", len(d.s.Garbage()), 0)
	want(t, "version of an image without garbage", imageOf(t, d.s)[4], 3)
}

// TestGarbageIsNotCurrent: what the manifest refers to cannot be garbage, and a
// commit with garbage is made of the newest directory.
func TestGarbageIsNotCurrent(t *testing.T) {
	d := newDriver(t, Options{})
	d.create(key(1, 0))
	d.must(&Produce{Key: key(1, 0), Batch: plain(1, 1)})
	d.tier()
	first, err := d.merge()
	if err != nil {
		t.Fatal(err)
	}
	_, err = d.merge(runName(2)) // its own
	wantErr(t, err, ErrStaleRows)
	c := *first
	c.Run.ID, c.Replaces, c.Garbage = 3, []uint32{1}, []format.Name{runName(1)}
	_, err = d.do(&c)
	wantErr(t, err, ErrStaleRows)
	_, err = d.merge(runName(1))
	if err != nil {
		t.Fatal(err)
	}
	want(t, "runs", len(d.s.Manifest().Runs), 1)
}

// TestNewCommandsWait: a leader proposes nothing that another broker may not know.
func TestNewCommandsWait(t *testing.T) {
	known := 1
	d := newDriver(t, Options{Known: func() int { return known }})
	d.create(key(1, 0))
	d.must(&Produce{Key: key(1, 0), Batch: plain(1, 1)})
	d.tier()
	_, err := d.merge(runName(9))
	wantErr(t, err, ErrNotYetKnown)
	for _, c := range []any{&Collected{}, &MoveLogStarts{}, &MarkCleaned{}} {
		_, err := d.do(c)
		wantErr(t, err, ErrNotYetKnown)
	}
	if _, err := d.merge(); err != nil {
		t.Fatal(err)
	}
	known = 2
	d.must(&Collected{})
}

func TestMoveLogStarts(t *testing.T) {
	d := newDriver(t, Options{})
	a, b := key(1, 0), key(1, 1)
	d.create(a, b)
	for range 4 {
		d.must(&Produce{Key: a, Batch: plain(2, 1)})
	}
	cold := d.view(a).HotBytes
	d.tier()
	d.must(&Produce{Key: a, Batch: plain(2, 1)})
	refs := []format.PartitionRef{d.view(a).Ref, d.view(b).Ref}
	want(t, "moved", d.must(&MoveLogStarts{Starts: []LogStart{{refs[0], 2, cold / 4}, {refs[1] + 9, 5, 1}}}).(int), 1)
	want(t, "again", d.must(&MoveLogStarts{Starts: []LogStart{{refs[0], 2, cold / 4}}}).(int), 0)
	want(t, "log start", d.view(a).LogStart, 2)
	want(t, "cold bytes", d.view(a).ColdBytes, cold*3/4)

	d.must(&DeleteRecords{Key: a, Offset: 4})
	x := d.s.Bounds(refs, nil)
	want(t, "cold from", x[0].ColdFrom, 2)
	want(t, "corrected", d.must(&MoveLogStarts{Starts: []LogStart{{refs[0], 4, cold / 4}}}).(int), 1)
	want(t, "cold bytes", d.view(a).ColdBytes, cold/2)

	_, err := d.do(&MoveLogStarts{Starts: []LogStart{{refs[0], 11, 0}}})
	wantErr(t, err, ErrOffsetOutOfRange)
	_, err = d.do(&MoveLogStarts{Starts: []LogStart{{refs[1], 0, 0}, {refs[0], 4, 0}}})
	wantErr(t, err, ErrInvalidCommand)

	d.must(&DeletePartition{Key: b})
	x = d.s.Bounds(refs, nil)
	want(t, "there", x[0].Exists, true)
	want(t, "there", x[1].Exists, false)
}

// TestPartitionsInStrides: by number, each once, whatever is made and deleted.
func TestPartitionsInStrides(t *testing.T) {
	d := newDriver(t, Options{})
	const n = 3*boundsStride + 5
	for i := range int32(n) {
		d.create(key(1, i))
	}
	for i := range int32(n) {
		if i%3 > 0 {
			d.must(&DeletePartition{Key: key(1, i)})
		}
	}
	var all []Bounds
	for {
		before, after := len(all), format.PartitionRef(0)
		if before > 0 {
			after = all[before-1].Ref
		}
		if all = d.s.Partitions(after, 100, all); len(all) == before {
			break
		}
	}
	want(t, "partitions", len(all), (n+2)/3)
	for i, b := range all {
		want(t, "number", b.Ref, format.PartitionRef(3*i+1))
	}
}

// TestItemsGolden: logs hold these bytes, of every kind and version, for years.
func TestItemsGolden(t *testing.T) {
	path := filepath.Join("testdata", "items.bin")
	var items []byte
	versions := map[itemKind]uint8{}
	d := trimmed(t)
	d.must(&Collected{UpTo: d.index, Spared: []uint64{d.s.Garbage()[0].Index}})
	d.must(begin(key(1, 0), 9, 2, 300))
	d.must(end(key(1, 0), 9, 3, 300, true))
	d.mirror(key(9, 0))
	d.must(&Copy{key(9, 0), stamped(plain(1, 1), 0, 3)})
	d.must(&Freeze{To: 8, EpochStep: -5, Keys: []Key{key(9, 0)}, Slots: []uint32{3}})
	d.must(&Decide{Transfer{8, 1}, true})
	d.must(&Adopt{Transfer{8, 2}, imageOf(t, NewSet(Options{Shard: 8}))})
	d.must(&Conclude{Transfer{8, 2}, true})
	d.must(&ForgetTopic{key(9, 0).Topic})
	d.must(&Depart{Transfer{8, 1}})
	d.must(&SetProducerExpiry{60_000})
	d.must(&DropSegments{IDs: []uint64{2, 5}})
	d.must(&ShareWrite{key(1, 0), ResetShare, Share{Group: "g", Start: 300}})
	d.must(&Close{Token: 300})
	for _, e := range d.log {
		for pos := 0; pos < len(e.payload); {
			it, next, err := nextItem(e.payload, pos)
			if err != nil {
				t.Fatal(err)
			}
			if it.version > versions[it.kind] { // the first of each
				versions[it.kind] = it.version
				items = append(items, e.payload[pos:next]...)
			}
			pos = next
		}
	}
	if *update {
		if err := os.WriteFile(path, items, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(golden, items) {
		t.Fatalf("items have changed: expected %d bytes, found %d", len(golden), len(items))
	}
	for k := itemProduce; k < itemKinds; k++ {
		want(t, "version", versions[k], itemVersion(k))
	}
	want(t, "check", CheckPayload(golden), nil)
}

// TestNewerRowsAreNotCorrupt: what a newer binary wrote is refused by name.
func TestNewerRowsAreNotCorrupt(t *testing.T) {
	d := newDriver(t, Options{})
	d.create(key(1, 0))
	d.must(&Produce{Key: key(1, 0), Batch: plain(1, 1)})
	d.tier()
	c, err := d.merge(runName(9))
	if err != nil {
		t.Fatal(err)
	}
	payload := bytes.Clone(d.log[len(d.log)-1].payload)
	payload[itemHeaderLen] = 99 // the row's version
	wantErr(t, CheckPayload(payload), ErrNewerVersion)
	image := imageOf(t, d.s)
	row := bytes.Index(image, format.AppendRunRow(nil, &c.Run))
	image[row] = 99
	wantErr(t, NewSet(d.s.opt).Restore(bytes.NewReader(reseal(image))), ErrNewerVersion)
}

func TestDroppedSegmentsBecomeGarbage(t *testing.T) {
	known := 5
	d := newDriver(t, Options{Known: func() int { return known }})
	d.create(key(1, 0))
	for range 3 {
		d.must(&Produce{Key: key(1, 0), Batch: plain(1, 1)})
		first := d.s.Manifest().TieredIndex + 1
		name := format.Name{Kind: format.KindSegment, Shard: 7, Term: 5, Number: first, Random: 1}
		d.must(&TierSegment{Row: format.SegmentRow{Key: name.Key(), FirstIndex: first, LastIndex: d.index}})
	}
	before := d.s.Manifest()
	drop := &DropSegments{IDs: []uint64{1, 3, 9}}
	_, err := d.do(drop)
	wantErr(t, err, ErrNotYetKnown)
	known = 6
	d.must(drop)
	d.must(drop)
	for _, s := range []*Set{d.s, restored(t, d.s.opt, imageOf(t, d.s))} {
		want(t, "rows", len(s.Manifest().Segments), 1)
		want(t, "row", s.Manifest().Segments[0].Key, before.Segments[1].Key)
		want(t, "tiered index", s.Manifest().TieredIndex, before.TieredIndex)
		want(t, "commits with garbage", len(s.Garbage()), 1)
		want(t, "garbage", s.Garbage()[0].Names[1].Key(), before.Segments[2].Key)
	}
}
