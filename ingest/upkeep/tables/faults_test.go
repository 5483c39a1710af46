package tables

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"thermocline/index"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// faulty is a table of one partition, whose log may be unreadable and whose bucket may be full.
type faulty struct {
	*testing.T
	*memory.Store
	*fakeLog
	w          *writer
	p          progress
	now        time.Time
	lost, full bool
}

var faultyTopic = newTopic(1, modeText)

func newFaulty(t *testing.T) *faulty {
	f := &faulty{T: t, Store: memory.New(memory.Options{}), fakeLog: newLog(1), now: time.Unix(1e9, 0)}
	f.w = newWriter(t, f, f, &f.now)
	return f
}

func (f *faulty) Read(ctx context.Context, req index.ReadRequest) (*index.Data, error) {
	if f.lost {
		return nil, object.ErrNotFound
	}
	return f.fakeLog.Read(ctx, req)
}

func (f *faulty) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	if f.full && f.dataFiles() > 0 {
		return object.ErrFull
	}
	return f.Store.Put(ctx, key, body, o)
}

func (f *faulty) produce(n int) {
	produce(f.fakeLog, 0, n, func(int) time.Time { return f.now }, rand.New(rand.NewPCG(1, 1)))
}

func (f *faulty) settle() { settle(f, f.w, faultyTopic, &f.p) }

func (f *faulty) dataFiles() int { return strings.Count(strings.Join(f.Keys(), " "), ".parquet") }

func (f *faulty) rows() int {
	v, err := f.w.Load(f.Context(), faultyTopic)
	if err != nil {
		f.Fatal(err)
	}
	rows, err := rowsOf(f.Context(), f.w.Bucket, f.w.Prefix(faultyTopic), v.Current(), map[string][]textRow{})
	if err != nil {
		f.Fatal(err)
	}
	return len(rows)
}

func TestDeletedRecordsLeaveATableThatCannotAppend(t *testing.T) {
	f := newFaulty(t)
	f.produce(10)
	f.settle()
	f.produce(10)
	f.lost, f.start[0] = true, 12
	for range 3 {
		if _, err := f.w.maintain(f.Context(), faultyTopic, &f.p); !errors.Is(err, object.ErrNotFound) {
			t.Fatalf("expected the failure of the read, found %v", err)
		}
		f.now = f.now.Add(2 * snapshotsKept)
	}
	if f.rows() > 0 || f.dataFiles() > 0 {
		t.Errorf("the table has %d deleted rows, and the bucket %d files", f.rows(), f.dataFiles())
	}
	f.lost = false
	if f.settle(); f.rows() != 8 {
		t.Errorf("expected the 8 records that are left, found %d", f.rows())
	}
}

func TestSwitchingOffMakesRoomInAFullBucket(t *testing.T) {
	f := newFaulty(t)
	f.produce(10)
	f.settle()
	f.full = true
	if err := f.w.drop(f.Context(), f.w.Prefix(faultyTopic)); err != nil || len(f.Keys()) != 1 {
		t.Errorf("the bucket has %v: %v", f.Keys(), err)
	}
}

func TestSnapshotsExpireAfterAClockWasAhead(t *testing.T) {
	f := newFaulty(t)
	right := f.now
	f.now = right.AddDate(10, 0, 0)
	f.produce(10)
	f.settle()
	f.now, f.p, f.start[0] = right, progress{}, 10
	for range 4 {
		f.settle()
		f.now = f.now.Add(2 * snapshotsKept)
	}
	if f.dataFiles() > 0 {
		t.Errorf("the deleted records are still in the bucket: %v", f.Keys())
	}
}

// A compressed batch may have millions of records.
func TestALargeBatchIsTakenInParts(t *testing.T) {
	f := newFaulty(t)
	f.produce(1000)
	f.w.sortBytes = 10 * rowBytes
	c, err := f.w.open(f.Context(), faultyTopic)
	if err != nil {
		t.Fatal(err)
	}
	a := c.newAppender([]int32{0}, f.Look(f.Context(), nil, nil), 1000)
	if err := a.fill(f.Context()); err != nil || len(a.rows) > 10 {
		t.Errorf("expected at most 10 rows in memory, found %d: %v", len(a.rows), err)
	}
	if f.settle(); f.rows() != 1000 {
		t.Errorf("expected 1000 rows, found %d", f.rows())
	}
}

// A query that names the column must not fail because no record has arrived yet.
func TestATextTableHasItsValueColumnBeforeItsFirstRow(t *testing.T) {
	f := newFaulty(t)
	f.settle()
	v, err := f.w.Load(f.Context(), faultyTopic)
	if err != nil {
		t.Fatal(err)
	}
	if fields := v.Schemas[v.Current().SchemaID].Fields; fields[len(fields)-1].Name != "value" {
		t.Errorf("the empty table has the columns %v", fields)
	}
}
