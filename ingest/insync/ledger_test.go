package insync

import (
	"context"
	"errors"
	"math"
	"os"
	"reflect"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/shard"
)

func expect(t *testing.T, what string, found, want error) {
	t.Helper()
	if !errors.Is(found, want) {
		t.Fatalf("%s: expected %v, found %v", what, want, found)
	}
}

func record(term, number uint64, members ...metadata.ReplicaID) Record {
	return Record{Name: Name{term, number}, Members: members, Binding: true, Written: time.UnixMilli(1_700_000_000_000)}
}

func TestLedger(t *testing.T) {
	ctx, l := t.Context(), Ledger{Store: memory.New(memory.Options{}), Cluster: "c", Shard: 1}
	inForce := func(before uint64, want Record) {
		t.Helper()
		if got, err := l.InForceBefore(ctx, before); err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("expected %v in force, found %v, %v", want, got, err)
		}
	}
	expect(t, "another shard's", Ledger{l.Store, "c", 10}.Write(ctx, record(99, 1, 7)), nil)
	inForce(math.MaxUint64, Record{})
	expect(t, "the first", l.Write(ctx, record(16, 1, 1, 2, 3)), nil)
	expect(t, "after a lost answer", l.Write(ctx, record(16, 1, 1, 2, 3)), nil)
	expect(t, "a deposed leader's", l.Write(ctx, record(15, 9, 1, 2)), ErrFenced)
	inForce(math.MaxUint64, record(16, 1, 1, 2, 3))
	expect(t, "a shrink", l.Write(ctx, record(16, 2, 2, 3)), nil)
	if names, err := l.list(ctx); err != nil || len(names) != 1 {
		t.Fatalf("expected one record to be left, found %v, %v", names, err)
	}

	const term = 1_000_000
	expect(t, "a claim", l.Claim(ctx, term, 3, false, time.Now()), nil)
	expect(t, "the same again", l.Claim(ctx, term, 3, false, time.Now()), nil)
	expect(t, "another survivor's", l.Claim(ctx, term, 2, false, time.Now()), ErrRebuilt)
	inForce(term, record(16, 2, 2, 3))
	expect(t, "a leader after the claim", l.Write(ctx, record(17, 1, 1, 2)), ErrRebuilt)
	if terms, err := LastTerms(ctx, l.Store, "c"); err != nil || terms[1] != term || terms[10] != 99 {
		t.Fatalf("last terms: %v, %v", terms, err)
	}
	expect(t, "withdrawing", l.Withdraw(ctx, term), nil)
	expect(t, "a leader after that", l.Write(ctx, record(17, 1, 1, 2)), nil)
}

// The format stays, and no flipped bit makes a record say something else.
func TestRecordFormat(t *testing.T) {
	want := record(3, 1, 0x1f, 0x7edcba9876543211)
	golden, err := os.ReadFile("testdata/v1.json")
	expect(t, "the golden file", err, nil)
	if b, err := want.encode(); err != nil || string(b) != string(golden) {
		t.Fatalf("expected %s, found %s, %v", golden, b, err)
	}
	for bit := range 8 * len(golden) {
		golden[bit/8] ^= 1 << (bit % 8)
		if got, err := decode(want.Name, golden); !errors.Is(err, ErrDamaged) && !reflect.DeepEqual(got, want) {
			t.Errorf("%s is read as %v, %v", golden, got, err)
		}
		golden[bit/8] ^= 1 << (bit % 8)
	}
}

// unconditional is a store that has lapsed: it overwrites what is to be created only.
type unconditional struct{ object.Store }

func (u unconditional) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	o.IfAbsent = false
	return u.Store.Put(ctx, key, body, o)
}

func TestFencesHoldWithoutConditions(t *testing.T) {
	ctx, l := t.Context(), Ledger{Store: unconditional{memory.New(memory.Options{})}, Cluster: "c", Shard: 1}
	write := func(term, number uint64, want error) {
		t.Helper()
		if err := l.Write(ctx, Record{Name: Name{term, number}, Members: []metadata.ReplicaID{2, 3}}); !errors.Is(err, want) {
			t.Errorf("record %d of term %d: expected %v, found %v", number, term, want, err)
		}
	}
	write(3, 1, nil)
	write(2, 1, ErrFenced)
	if err := l.Claim(ctx, shard.FirstTerm(1), 1, false, time.Now()); err != nil {
		t.Fatal(err)
	}
	write(3, 2, ErrRebuilt)
}
