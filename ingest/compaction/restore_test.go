package compaction

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/index"
	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/tieringtest"
	"thermocline/wal"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

// table is a cluster in which transactions change the keys of the moving partition.
type table struct {
	*shards
	rng     *rand.Rand
	cut     format.Cut
	number  uint64 // of the last transaction
	changes []change
}

// change is a transaction's record; an empty value deletes the key.
type change struct {
	offset     int64
	key, value string
	aborted    bool
}

func newTable(t *testing.T, seed uint64) *table {
	x := &table{shards: newShards(t, 2), rng: rand.New(rand.NewPCG(seed, 1)), cut: format.Cut{Cluster: cluster, Owner: "former"}}
	ctx, meta := t.Context(), metadatamemory.New()
	_, err := metadata.EnsureCluster(ctx, meta, metadata.ClusterInfo{ID: cluster, Created: time.UnixMilli(5), Owner: "former"})
	x.must(err)
	x.must(marker.New(x.store, meta, cluster, slog.New(slog.DiscardHandler)).Start(ctx))
	rows, err := metadata.ReadArchived(ctx, meta)
	x.must(err)
	for _, r := range rows.Rows {
		x.cut.Rows = append(x.cut.Rows, format.CutRow{Key: r.Key, Value: r.Value})
	}
	x.writeCut()
	return x
}

// transact changes one key. The record is uploaded, and the marker with the next one. Some
// transactions have a second partition, which never gets into the store.
func (x *table) transact() {
	m := x.owner
	v, _ := m.View(moving)
	x.number++
	c := change{offset: v.LogEnd, key: fmt.Sprint("k", x.rng.IntN(3)), aborted: x.rng.IntN(6) == 0}
	var value []byte
	if x.rng.IntN(5) > 0 {
		c.value = fmt.Sprint("v", x.number)
		value = []byte(c.value)
	}
	b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 1, Sequence: int32(x.number - 1)}})
	m.do(&partition.BeginTransaction{Key: moving, ProducerID: 1, Number: x.number})
	m.do(&partition.Produce{Key: moving, Batch: b.Add(1, []byte(c.key), value).Build()})
	x.must(m.sealer.Roll(x.t.Context()))
	m.do(&partition.EndTransaction{Key: moving, ProducerID: 1, Number: x.number, Commit: !c.aborted, Partitions: uint32(1 + x.rng.IntN(8)/7)})
	x.changes = append(x.changes, c)
}

// replace has compaction drop the value of k for that of a transaction that lacks its second partition.
func (x *table) replace() {
	x.commit(2)
	x.must(x.owner.sealer.Roll(x.t.Context()))
	x.owner.compactEvery(time.Second)
}

// commit changes k in a transaction of so many partitions, and uploads all but the marker.
func (x *table) commit(partitions uint32) {
	b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 1}})
	x.owner.do(&partition.BeginTransaction{Key: moving, ProducerID: 1, Number: 1})
	x.owner.do(&partition.Produce{Key: moving, Batch: b.Add(1, []byte("k"), []byte("undone")).Build()})
	x.must(x.owner.sealer.Roll(x.t.Context()))
	x.owner.do(&partition.EndTransaction{Key: moving, ProducerID: 1, Number: 1, Commit: true, Partitions: partitions})
}

func (x *table) writeCut() {
	x.cut.Number, x.cut.UnixMilli, x.cut.Snapshots = x.cut.Number+1, time.Now().UnixMilli(), nil
	for _, m := range []*member{x.all[1], x.all[2]} {
		m.Publish()
		fs, meta := vfs.NewMem(1), shard.SnapshotMeta{Shard: wal.ShardID(m.id), Index: m.newest, Term: 1, HW: m.newest}
		x.must(shard.WriteSnapshot(fs, ".", "a.snap", meta, func(w io.Writer) error { _, err := w.Write(m.published); return err }))
		f, err := fs.Open("a.snap")
		x.must(err)
		p, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<30))
		x.must(err)
		name := format.Name{Kind: format.KindSnapshot, Shard: uint32(m.id), Term: 1, Number: m.newest, Random: x.cut.Number}
		x.must(x.store.Put(x.t.Context(), format.ObjectKey(cluster, name.Key()), bytes.NewReader(p), object.PutOptions{CRC32C: object.CRC32C(p)}))
		x.cut.Snapshots = append(x.cut.Snapshots, format.CutSnapshot{Object: name, Term: 1})
	}
	_, err := archive.WriteCut(x.t.Context(), x.store, &x.cut)
	x.must(err)
}

// restored is the partition as a restore brings it back, and what that has said.
func (x *table) restored() (v partition.View, r *index.Reader, said string) {
	lines := make(chan string, 100)
	plan, err := restore.Look(x.t.Context(), restore.Options{Store: x.store, Say: func(format string, args ...any) { lines <- fmt.Sprintf(format, args...) }})
	x.must(err)
	for close(lines); len(lines) > 0; {
		said += <-lines + "\n"
	}
	manifests := map[uint32]*format.Manifest{}
	for _, s := range plan.Shards {
		var image bytes.Buffer
		x.must(s.State.Image().Encode(&image))
		set := partition.NewSet(partition.Options{Shard: s.ID})
		x.must(set.Restore(&image))
		manifests[s.ID] = set.Manifest()
		if got, want := set.Manifest().TieredIndex, set.Status().Index; got != want {
			x.t.Fatalf("shard %d could commit no segment: its store ends at index %d, and its log follows %d", s.ID, got, want)
		}
		if found, ok := set.View(moving); ok {
			v = found
		}
	}
	return v, index.NewReader(x.store, index.Options{Cluster: cluster, Lender: func(_ context.Context, id uint32) (*format.Manifest, error) { return manifests[id], nil }}), said
}

// committed is what a consumer of committed records makes of a partition.
func (x *table) committed(r *index.Reader, v *partition.View) map[string]string {
	values := map[string]string{}
	p := index.Partition{Manifest: v.Manifest, Ref: v.Ref, TieredEnd: v.TieredEnd, Cleaned: v.GapsBelow(), Loans: v.Loans}
	for at := int64(0); at < v.TieredEnd; {
		d, err := r.Read(x.t.Context(), index.ReadRequest{Partition: p, Offset: at, MaxBytes: 1, MinOne: true, Committed: true})
		x.must(err)
		d.AddAborted(v.Aborted(at, v.TieredEnd))
		visible, err := tieringtest.Visible(d.Pieces, d.Aborted)
		x.must(err)
		for _, b := range visible {
			x.must(batch.Iterate(b, func(r batch.Record) bool { values[string(r.Key)] = string(r.Value); return true }))
		}
		at = d.NextOffset
		d.Release()
	}
	maps.DeleteFunc(values, func(_, value string) bool { return value == "" })
	return values
}

// Whenever the cluster is lost, a table is what the transactions that return have made of it.
func TestRestoreKeepsWhatWasReplaced(t *testing.T) {
	takenBack := 0
	for seed := range uint64(25) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newTable(t, seed)
				for range 12 {
					for range x.rng.IntN(3) {
						x.transact()
					}
					if x.rng.IntN(6) == 0 {
						if _, tail := x.owner.SealPending(); tail {
							x.must(x.owner.sealer.Roll(t.Context()))
						}
						x.move(3 - x.owner.id)
					}
					x.owner.compactEvery(time.Second)
					x.all[3-x.owner.id].compactEvery(time.Second)
					x.writeCut()

					v, r, said := x.restored()
					want := map[string]string{}
					for _, c := range x.changes {
						undone := slices.ContainsFunc(v.Aborted(0, v.TieredEnd), func(a format.AbortedTransaction) bool { return a.FirstOffset == c.offset })
						if !c.aborted && !undone {
							want[c.key] = c.value
						}
					}
					maps.DeleteFunc(want, func(_, value string) bool { return value == "" })
					got := x.committed(r, &v)
					r.Close()
					if !maps.Equal(got, want) || strings.Contains(said, "may lack") {
						t.Fatalf("expected %v, found %v; the restore said:\n%s", want, got, said)
					}
					takenBack += strings.Count(said, "taken back")
				}
			})
		})
	}
	if takenBack < 50 {
		t.Errorf("compaction was taken back only %d times", takenBack)
	}
}

// A lender announces nothing: in its first round it has dropped values before it has any mark.
func TestRestoreKeepsWhatALenderDroppedInItsFirstRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newTable(t, 0)
		x.put(moving, "k", []byte("before"))
		x.put(moving, "other", []byte("v"))
		x.move(2)
		x.writeCut()

		x.replace()
		x.all[1].unmarked = true
		x.all[1].compactEvery(time.Second)
		x.writeCut()

		v, r, said := x.restored()
		defer r.Close()
		if got := x.committed(r, &v); got["k"] != "before" || v.CleanedTo != 1 {
			t.Errorf("expected the value of before and nothing clean, found %v, clean up to %d; the restore said:\n%s", got, v.CleanedTo, said)
		}
	})
}

// A replay, and a shard that is rebuilt alone, take nothing back, and know no marker of the tail.
func TestCompactionWaitsForTheMarkersUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newTable(t, 0)
		x.put(moving, "k", []byte("before"))
		x.put(moving, "other", []byte("v"))
		x.writeCut()
		x.commit(1)
		x.owner.compactEvery(time.Second)
		x.writeCut()

		s, err := restore.Part{Cluster: cluster, Shard: 1}.Look(t.Context(), restore.Options{Store: x.store, Say: t.Logf}, 2)
		x.must(err)
		v, _ := s.State.View(moving)
		r := x.reader()
		defer r.Close()
		if got := x.committed(r, &v); got["k"] != "before" || v.CleanedTo != 2 {
			t.Errorf("expected the value of before, clean up to the transaction; found %v, clean up to %d", got, v.CleanedTo)
		}
	})
}

// Where a segment of before the compaction is lost, the shard keeps what it has, and that is said.
func TestRestoreWithoutWhatWasReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		segment int
		damaged bool
	}{
		"lost, of the older cut": {0, false},
		"lost, uploaded since":   {1, false},
		"damaged":                {2, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newTable(t, 0)
				x.put(moving, "k", []byte("before"))
				x.writeCut()
				x.put(moving, "other", []byte("v"))
				x.commit(2)
				x.must(x.owner.sealer.Roll(t.Context()))
				row := x.owner.Manifest().LevelZero()[c.segment]
				x.owner.compactEvery(time.Second)
				x.writeCut()

				x.spoil(row, c.damaged)

				v, r, said := x.restored()
				defer r.Close()
				if got := x.committed(r, &v); !strings.Contains(said, "may lack") || got["other"] != "v" {
					t.Errorf("found %v; the restore said:\n%s", got, said)
				}
				if v.Manifest.Runs[0].Key != x.owner.Manifest().Runs[0].Key {
					t.Errorf("the shard has not kept its run: found %+v", v.Manifest)
				}
			})
		})
	}
}

// spoil deletes a segment, or with garble only damages the length of its first batch.
func (x *table) spoil(row format.SegmentRow, garble bool) {
	ctx, key, p := x.t.Context(), format.ObjectKey(cluster, row.Key), make([]byte, row.Size)
	_, err := x.store.GetRange(ctx, key, 0, p)
	x.must(err)
	_, err = x.store.Delete(ctx, []string{key})
	x.must(err)
	if garble {
		p[format.SegmentHeaderLen+9] ^= 1
		x.must(x.store.Put(ctx, key, bytes.NewReader(p), object.PutOptions{CRC32C: object.CRC32C(p)}))
	}
}

// The newest batches are read for their sequences alone: one that is damaged stops no restore.
func TestRestoreBesideADamagedBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := newTable(t, 0)
		x.put(moving, "k", []byte("before"))
		x.writeCut()
		x.commit(2)
		x.must(x.owner.sealer.Roll(t.Context()))
		rows := x.owner.Manifest().LevelZero()
		x.spoil(rows[len(rows)-1], true)
		x.put(moving, "other", []byte("v"))

		want, _ := x.owner.View(moving)
		v, r, said := x.restored()
		defer r.Close()
		if v.TieredEnd != want.TieredEnd || !strings.Contains(said, rows[len(rows)-1].Key) {
			t.Errorf("the log ends at %d, expected %d; the restore said:\n%s", v.TieredEnd, want.TieredEnd, said)
		}
	})
}

// The lender has dropped a value, and then the borrower its tombstone. Neither goes back alone to
// what it had before, whichever object is lost.
func TestRestoreBringsNoDeletedKeyBack(t *testing.T) {
	for _, lost := range []string{"a segment of the borrower", "the lender's snapshot"} {
		t.Run(lost, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x := newTable(t, 0)
				x.put(moving, "deleted", []byte("v"))
				x.put(moving, "k", []byte("before"))
				x.move(2)
				tombstone := x.put(moving, "deleted", nil)
				x.writeCut()
				for range 4 {
					x.put(moving, "other", []byte("v"))
					x.all[2].compact()
					x.all[1].compact()
				}
				if keys := x.keys(); strings.Contains(keys, "deleted") {
					t.Fatalf("compaction has left %q", keys)
				}
				if lost == "a segment of the borrower" {
					x.replace()
				}
				x.writeCut()
				if lost == "the lender's snapshot" {
					tombstone = format.ObjectKey(cluster, x.cut.Snapshots[0].Object.Key())
				}
				_, err := x.store.Delete(t.Context(), []string{tombstone})
				x.must(err)

				v, r, said := x.restored()
				defer r.Close()
				if got := x.committed(r, &v); got["deleted"] != "" || got["other"] != "v" {
					t.Errorf("without %s: found %v; the restore said:\n%s", lost, got, said)
				}
			})
		})
	}
}
