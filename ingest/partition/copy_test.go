package partition

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"thermocline/metadata/settings"
	"thermocline/wal/batch"
)

var mirrorConfig = map[string]string{settings.EpochBase: "1000"}

func (d *driver) mirror(k Key) {
	d.must(&CreatePartition{Key: k, Name: "mirror", EpochBase: 1000, Config: mirrorConfig})
}

func stamped(b batch.Batch, offset int64, epoch int32) batch.Batch {
	b.Stamp(offset, epoch)
	return b
}

// foreign makes a transactional batch as Kafka has it; with a key, a marker.
func foreign(id int64, marker []byte) batch.Batch {
	o := batch.BuilderOptions{Transactional: true, Control: marker != nil, Producer: &batch.Producer{ID: id, Epoch: 40, Sequence: 7}}
	return batch.NewBuilder(o).Add(1000, marker, make([]byte, 6)).Build()
}

func TestCopiesContinueTheLog(t *testing.T) {
	d, k := newDriver(t, Options{}), key(1, 0)
	d.mirror(k)
	d.create(key(2, 0))
	for _, step := range []struct {
		cmd any
		err error
	}{
		{&Copy{key(2, 0), stamped(plain(1, 1), 0, 0)}, ErrInvalidCommand}, // no mirror
		{&Copy{k, batch.Gap(0, 50, 0)}, nil},
		{&Copy{k, stamped(plain(2, 1), 50, 7)}, nil},
		{&Copy{k, stamped(plain(2, 1), 50, 7)}, ErrNotNextOffset},
		{&Copy{k, stamped(plain(2, 1), 53, 7)}, ErrNotNextOffset},
		{&Copy{k, batch.Gap(52, 52, 7)}, ErrInvalidCommand},
		{&Copy{k, stamped(plain(2, 1), 52, 6)}, ErrInvalidCommand},
		{&Copy{k, stamped(plain(2, 1), 52, 1000)}, ErrInvalidCommand},
		{&Copy{k, stamped(plain(1, 1), 52, 9)}, nil},
		{&Copy{k, batch.Gap(53, 54, 0)}, nil},
	} {
		_, err := d.do(step.cmd)
		wantErr(t, err, step.err)
	}
	// The cut-over, with a copy that is still on its way.
	e, _ := d.prepare(&Produce{Key: k, Batch: plain(1, 1)}, &Copy{k, stamped(plain(1, 1), 55, 9)})
	out := d.apply(e)
	want(t, "first own batch", out[0].result, any(ProduceResult{BaseOffset: 54, Epoch: 1005}))
	wantErr(t, out[1].err, ErrInvalidCommand)
	v := d.view(k)
	for epoch, expected := range map[int32]int64{7: 52, 8: 52, 9: 54, 12: 54, 1005: 55} {
		_, end, _ := v.EpochEnd(epoch)
		want(t, "end of an epoch", end, expected)
	}
}

// emptiedByKafka is what its cleaner leaves of a producer's last batch: a header that still has a timestamp.
func emptiedByKafka(t *testing.T, ts int64) batch.Batch {
	const crcAt, checkedFrom, maxTimestampAt = 17, 21, 35

	b, err := batch.Retain(from(7, 0, 0, 1), batch.KeepHorizon, func(batch.Record) bool { return false })
	wantErr(t, err, nil)

	binary.BigEndian.PutUint64(b[maxTimestampAt:], uint64(ts))
	binary.BigEndian.PutUint32(b[crcAt:], crc32.Checksum(b[checkedFrom:], crc32.MakeTable(crc32.Castagnoli)))
	return b
}

func TestLookUpsByTimePassEmptyCopies(t *testing.T) {
	d, k := newDriver(t, Options{}), key(1, 0)
	d.mirror(k)
	d.must(&Copy{k, stamped(emptiedByKafka(t, 3000), 0, 3)})
	d.must(&Copy{k, stamped(plain(1, 2000), 1, 3)})

	v := d.view(k)
	for name, rows := range map[string][]TailRef{"since a time": v.TailSince(1000, v.HW), "the largest time": v.TailMax(v.HW)} {
		if len(rows) != 1 || rows[0].First != 1 {
			t.Errorf("%s: expected the batch at offset 1, found %v", name, rows)
		}
	}
}

func TestCopiesWaitForAllBrokers(t *testing.T) {
	d := newDriver(t, Options{Known: func() int { return 3 }})
	d.mirror(key(1, 0))
	_, err := d.do(&Copy{key(1, 0), plain(1, 1)})
	wantErr(t, err, ErrNotYetKnown)
}

func TestRestoredMirrorGetsItsEpochBase(t *testing.T) {
	d := newDriver(t, Options{})
	d.create(key(1, 0), key(2, 0))
	d.must(&SetConfig{Topic: key(1, 0).Topic, Config: mirrorConfig, Revision: 1})
	want(t, "epoch of the mirror", d.view(key(1, 0)).Epoch, 1005)
	want(t, "epoch of another topic", d.view(key(2, 0)).Epoch, 5)
}

// The source commits a transaction of which a restore has given up the first half.
func TestRestoredMirrorShowsNoHalfTransaction(t *testing.T) {
	d, k := newDriver(t, Options{}), key(1, 0)
	d.mirror(k)
	d.must(&Copy{k, stamped(foreign(1, nil), 0, 3)})
	d.tier()
	s := restored(t, d.s.opt, imageOf(t, d.s))
	_, err := s.Revive(nil, Beginning{Index: 1 << 32, Term: 1_000_005})
	wantErr(t, err, nil)
	life := newDriver(t, Options{})
	life.s = restored(t, d.s.opt, imageOf(t, s))
	life.sm, life.index, life.term = life.s, 1<<32, 1_000_006
	life.sm.SetHW(life.index, true)
	_, err = life.do(&Copy{k, stamped(foreign(1, nil), 1, 3)})
	wantErr(t, err, ErrInvalidCommand)
}

// TestCopiedTransactions: interleaved transactions of another cluster are open and aborted
// here as there, on a replica that is restored at every step too, and leave nothing that
// troubles a producer of this cluster with the same id.
func TestCopiedTransactions(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	d, k := newDriver(t, Options{}), key(1, 0)
	d.mirror(k)
	const producers, steps = 4, 300
	open := map[int64]int64{}
	var aborted, found [][3]int64
	for offset := int64(0); offset < steps || len(open) > 0; offset++ {
		id, kind := rng.Int64N(producers), byte(rng.IntN(4))
		b := foreign(id, nil)
		first, isOpen := open[id]
		if kind < 2 || offset >= steps {
			b = foreign(id, []byte{0, 0, 0, kind % 2})
			if delete(open, id); isOpen && kind%2 == 0 {
				aborted = append(aborted, [3]int64{id, first, offset})
			}
		} else if !isOpen {
			open[id] = offset
		}
		follower := restored(t, d.s.opt, imageOf(t, d.s))
		d.must(&Copy{k, stamped(b, offset, 3)})
		_, err := applyTo(follower, d.log[len(d.log)-1])
		want(t, "replicas agree", err == nil && bytes.Equal(imageOf(t, follower), imageOf(t, d.s)), true)
		stable := offset + 1
		for _, first := range open {
			stable = min(stable, first)
		}
		want(t, "last stable offset", d.view(k).LSO, stable)
	}
	_, sealed := d.tier()
	for _, a := range sealed.Partitions[0].Aborted {
		found = append(found, [3]int64{a.ProducerID, a.FirstOffset, a.LastOffset})
	}
	want(t, "aborted transactions are the source's", slices.Equal(found, aborted), true)
	want(t, "producers shown", len(d.s.Producers(k)), 0)
	d.must(&Produce{Key: k, Batch: from(0, 0, 0, 1)})
	d.must(begin(k, 1, 0, 1))
}
