package survivor

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"thermocline/ingest/archive"
	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
	"thermocline/wal/vfs"
)

// made is the command of a ruin's entry 2.
var made = &partition.CreatePartition{Key: newTopic, Name: "new", Config: map[string]string{"retention.ms": "-1"}}

func oneRecord() *partition.Produce {
	records := batch.NewBuilder(batch.BuilderOptions{})
	records.Add(1, nil, nil)
	return &partition.Produce{Key: newTopic, Batch: records.Build()}
}

func (r *ruin) snapshot(fs vfs.FS, dir string, set *partition.Set) *wal.SnapshotPointer {
	at := set.Status()
	file := shard.SnapshotName(1, at.Index, 0)
	r.must(shard.WriteSnapshot(fs, dir, file, shard.SnapshotMeta{Shard: wal.ShardID(set.Manifest().Shard), Index: at.Index, Term: at.Term, HW: at.Index}, set.Image().Encode))
	return &wal.SnapshotPointer{Index: at.Index, Term: at.Term, File: file}
}

// archive puts a snapshot into the bucket, as the leader of a term does.
func (r *ruin) archive(term uint64, set *partition.Set) format.CutSnapshot {
	fs := vfs.NewMem(1)
	at := r.snapshot(fs, ".", set)
	f, err := fs.Open(at.File)
	r.must(err)
	size, err := f.Size()
	r.must(err)
	crc, err := object.Checksum(archive.Body(f, size))
	name := format.Name{Kind: format.KindSnapshot, Shard: set.Manifest().Shard, Term: term, Number: at.Index}
	r.must(errors.Join(err, r.ledger.Store.Put(r.t.Context(), format.ObjectKey("c", name.Key()), archive.Body(f, size), object.PutOptions{CRC32C: crc})))
	return format.CutSnapshot{Object: name, Term: at.Term}
}

func (r *ruin) cut(s format.CutSnapshot) {
	_, err := archive.WriteCut(r.t.Context(), r.ledger.Store, &format.Cut{Cluster: "c", Number: 1, Snapshots: []format.CutSnapshot{s}})
	r.must(err)
}

// holed is a log that has lost the payload of one entry.
type holed struct {
	shard.Log
	index uint64
}

func (h holed) ReadPayload(id wal.ShardID, index, term uint64, get func(int) []byte) ([]byte, error) {
	if index == h.index {
		return nil, wal.ErrCorrupt
	}
	return h.Log.ReadPayload(id, index, term, get)
}

// Entry 3 has a record that is nowhere else.
func TestDamageThatCostsNothing(t *testing.T) {
	const snapshot = 0
	early, late, other := stateOf(t, 1, made), stateOf(t, 1, made, oneRecord()), stateOf(t, 1, made)
	other.SkipEntry(3, lastTerm+1)
	for name, x := range map[string]struct {
		damaged     uint64
		own, stored *partition.Set // snapshots
		complete    bool
	}{
		"an entry below its snapshot":       {2, late, nil, true},
		"an entry below the bucket's":       {2, nil, early, true},
		"its snapshot":                      {snapshot, late, early, true},
		"but not an entry above both":       {2, nil, nil, false},
		"nor a record that the store lacks": {3, late, late, false},
		"nor with another log's snapshot":   {snapshot, late, other, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRuin(t)
			r.record(lastTerm, true, 1, 2, 3)
			r.with(func(o Options) {
				r.append(o, stateOf(t, 1, made), oneRecord())
				if x.own != nil {
					at, was := r.snapshot(o.FS, o.Dir, x.own), o.Recovered[1].Snapshot
					at.Trimmed, at.TrimmedTerm = was.Trimmed, was.TrimmedTerm
					r.must(shard.SubmitAndWait(o.Log, &wal.Append{Shard: 1, Snapshot: at}))
				}
			})
			if x.stored != nil {
				r.cut(r.archive(lastTerm, x.stored))
			}
			r.with(func(o Options) {
				if o.Log = (holed{o.Log, x.damaged}); x.damaged == snapshot {
					r.must(o.FS.Remove(o.Dir + "/" + o.Recovered[1].Snapshot.File))
				}
				p, err := Look(t.Context(), o)
				r.must(err)
				if v, _ := p.Shards[0].State.View(newTopic); p.Proven() != x.complete || (v.LogEnd == 1) != x.complete {
					t.Fatalf("%d records, and the doubt %q", v.LogEnd, p.Shards[0].Doubt)
				}
				r.must(p.Carry(t.Context(), !x.complete))
			})
			if x.complete {
				r.wantRebuilt()
				r.with(func(o Options) {
					if first := o.Recovered[1].Entries[0].Index; first != 3 {
						t.Errorf("new replicas are sent the entries from %d on", first)
					}
				})
			}
		})
	}
}

// Neither the survivor nor the newest cut knows of a move.
func TestMoveSinceTheCut(t *testing.T) {
	moved, move := partition.Key{Topic: metadata.TopicID{8}}, partition.Transfer{Shard: 2, Number: 1}
	source := stateOf(t, 2, &partition.CreatePartition{Key: moved, Name: "moved"}, &partition.Freeze{To: 1, Keys: []partition.Key{moved}})
	parcel, err := partition.MovesOf(source).Parcel(partition.Transfer{Shard: 1, Number: 1})
	if err != nil {
		t.Fatal(err)
	}
	in := stateOf(t, 1, made, &partition.Adopt{Transfer: move, Parcel: parcel}, &partition.Conclude{Transfer: move, Given: true})
	out := stateOf(t, 1, made, &partition.Freeze{To: 2, Keys: []partition.Key{newTopic}}, &partition.Decide{Transfer: move, Give: true})
	for name, x := range map[string]struct {
		term       uint64
		state      *partition.Set
		partitions int
	}{
		"in":  {lastTerm, in, 2},
		"out": {lastTerm + 1, out, 0},
		"what an abandoned restore has left is none": {lastTerm + restore.Above, out, 1},
	} {
		r := newRuin(t)
		r.record(lastTerm, true, 2, 3)
		r.cut(r.archive(lastTerm, stateOf(t, 1, made)))
		r.archive(x.term, x.state)
		damaged := format.Name{Kind: format.KindSnapshot, Shard: 1, Term: lastTerm + 1, Number: 9}
		r.must(r.ledger.Store.Put(t.Context(), format.ObjectKey("c", damaged.Key()), bytes.NewReader(nil), object.PutOptions{}))
		r.must(r.recover(true, func(p *Plan) {
			if n := len(p.Shards[0].Partitions()); n != x.partitions {
				t.Errorf("%s: expected %d partitions, found %d", name, x.partitions, n)
			}
		}))
	}
}

// The bucket has a topic that the metadata lack: they have outlived its row, or never seen it.
func TestDeletedTopicStaysDeleted(t *testing.T) {
	for revision, returns := range map[int64]bool{1: false, 1000: true} {
		r := newRuin(t)
		r.record(lastTerm, true, 2, 3)
		r.cut(r.archive(lastTerm, stateOf(t, 1, made, &partition.SetConfig{Topic: newTopic.Topic, Revision: revision})))
		r.must(r.recover(true, func(*Plan) {}))
		if _, err := metadata.GetTopic(t.Context(), r.meta, "new"); (err == nil) != returns {
			t.Errorf("a row of revision %d: expected it to return: %v, found %v", revision, returns, err)
		}
	}
}

// Of three records that are committed, and not in the store, the second has rotted on the disk.
func TestWhatPrecedesDamageIsKept(t *testing.T) {
	r := newRuin(t)
	r.record(lastTerm, true, 1, 2, 3)
	r.with(func(o Options) {
		commands := []any{made}
		for _, value := range []string{"first", "second", "third"} {
			produce := &partition.Produce{Key: newTopic, Batch: batch.NewBuilder(batch.BuilderOptions{}).Add(1, nil, []byte(value)).Build()}
			r.append(o, stateOf(t, 1, commands...), produce)
			commands = append(commands, produce)
		}
		r.must(shard.SubmitAndWait(o.Log, &wal.Append{Shard: 1, Hard: &wal.HardState{Term: lastTerm, Commit: 5}}))
	})
	r.rot("second")
	r.must(r.recover(true, func(p *Plan) {
		if v, _ := p.Shards[0].State.View(newTopic); p.Proven() || v.LogEnd != 1 {
			t.Fatalf("%d records, and the doubt %q", v.LogEnd, p.Shards[0].Doubt)
		}
	}))
	r.wantRebuilt()
	if left, err := wal.Verify(r.disk, "wal"); err != nil || len(left.Damaged) > 0 {
		t.Errorf("the broker would wait for the repair of %v; %v", left.Damaged, err)
	}
}

// rot changes a byte wherever the log has a text.
func (r *ruin) rot(text string) {
	names, err := r.disk.List("wal")
	r.must(err)
	for _, name := range names {
		f, err := r.disk.Open("wal/" + name)
		r.must(err)
		raw, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<20))
		if at := bytes.Index(raw, []byte(text)); at >= 0 {
			_, err = f.WriteAtv([][]byte{{0}}, int64(at))
		}
		r.must(errors.Join(err, f.Sync(), f.Close()))
	}
}
