package txn

import (
	"bytes"
	"encoding/hex"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
)

var update = flag.Bool("update", false, "write the golden file")

// sampleRecords are records of each kind, key and value.
func sampleRecords() [][2][]byte {
	var parts participants
	for _, p := range []Partition{partitionOf("b", 0), partitionOf("a", 7), partitionOf("a", 2)} {
		parts.addPartition(p)
	}
	parts.addGroup("g")
	a := &account{
		id: "payments-1", state: prepareCommit, producer: producer{7001, 4}, former: producer{7001, 3}, marker: producer{7001, 4},
		timeout: 60_000, number: 12, began: 1_800_000_000_000, changed: 1_800_000_000_250, parts: parts,
	}
	idle := &account{id: "t", producer: producer{1, 0}, former: nobody, marker: nobody, timeout: 1, began: -1, changed: 5}
	return [][2][]byte{
		{[]byte(accountKey(a.id)), accountValue(a)},
		{[]byte(additionKey(a.id, 258)), additionValue(12, &parts)},
		{[]byte(accountKey(idle.id)), accountValue(idle)},
	}
}

// The golden file holds every version of every record there was.
func TestRecordsStayReadable(t *testing.T) {
	file := filepath.Join("testdata", "records.golden")
	if *update {
		var b strings.Builder
		for _, r := range sampleRecords() {
			fmt.Fprintf(&b, "%x %x\n", r[0], r[1])
		}
		if err := os.WriteFile(file, []byte(b.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for i, line := range strings.Split(strings.TrimSpace(string(golden)), "\n") {
		var found [2][]byte
		for j, field := range strings.Fields(line) {
			if found[j], err = hex.DecodeString(field); err != nil {
				t.Fatal(err)
			}
		}
		if want := sampleRecords()[i]; !bytes.Equal(found[0], want[0]) || !bytes.Equal(found[1], want[1]) {
			t.Errorf("record %d is written as\n%x %x, expected\n%x %x", i, want[0], want[1], found[0], found[1])
		}
		if err := readBack(found[0], found[1]); err != nil {
			t.Errorf("record %d: %v", i, err)
		}
	}
}

// readBack takes a record apart and demands that it is written the same again.
func readBack(key, value []byte) error {
	k, err := parseKey(string(key))
	if err != nil {
		return err
	}
	again, rewritten := accountKey(k.id), []byte(nil)
	if k.kind == kindAddition {
		again = additionKey(k.id, k.addition)
		a := &account{id: k.id, state: ongoing, number: 12}
		if err := parseAddition(a, value); err != nil {
			return err
		}
		rewritten = additionValue(a.number, &a.parts)
	} else {
		a, err := parseAccount(k.id, value)
		if err != nil {
			return err
		}
		rewritten = accountValue(a)
	}
	if again != string(key) || !bytes.Equal(rewritten, value) {
		return fmt.Errorf("it is written as %x %x, expected %x %x", again, rewritten, key, value)
	}
	return nil
}

// FuzzRecords: whatever a record holds, loading it ends with an account that serves or
// is out of service, and what is readable is written as something that reads the same.
func FuzzRecords(f *testing.F) {
	for _, r := range sampleRecords() {
		f.Add(r[0], r[1])
	}
	f.Fuzz(func(t *testing.T, key, value []byte) {
		c := Plant(OptionsOf(nil), 1, Bugs{})
		c.Load(string(key), value)
		c.Loaded(1_800_000_000_000)
		k, err := parseKey(string(key))
		if err != nil {
			return
		}
		r := &rig{t: t, c: c, now: 1_800_000_000_000, store: map[string][]byte{}}
		r.gather()
		r.tell()
		if a := c.accounts.byID[k.id]; a != nil && a.out == nil {
			if err := readBack([]byte(accountKey(a.id)), accountValue(a)); err != nil {
				t.Fatal(err)
			}
			r.describe(k.id)
		}
		Restored(string(key), value)
	})
}

func TestADamagedAccountIsAlone(t *testing.T) {
	r := newRig(t)
	for _, id := range []string{"bad", "good"} {
		r.add(id, r.init(id, nobody), 1)
	}
	good := r.store[accountKey("good")]
	r.store[accountKey("bad")][0] = 9 // a version of the future
	r.c = Plant(r.o, 2, Bugs{})
	if err := r.c.Load(accountKey("bad"), r.store[accountKey("bad")]); err == nil {
		t.Fatal("a record of a newer version was read")
	}
	if err := r.c.Load(accountKey("good"), good); err != nil {
		t.Fatal(err)
	}
	r.c.Loaded(r.now)
	r.gather()
	_, err := r.answered(r.ask(Call{Request: initRequest("bad", nobody)})).init()
	r.is("the damaged one", err, kerr.CoordinatorNotAvailable)
	r.state("good", "Ongoing")
	r.pass(r.o.IDExpiration + r.o.ExpirationInterval)
	if r.store[accountKey("bad")] == nil {
		t.Fatal("what could not be read is deleted")
	}
}

// After a restore nothing is under way, and nobody goes on as who he was.
func TestRestoredRecords(t *testing.T) {
	r := newRig(t)
	p := r.init("t", nobody)
	r.add("t", p, 1)
	r.add("t", p, 2)
	if len(r.store) != 2 {
		t.Fatalf("%d records, expected an account and an addition", len(r.store))
	}
	restored := map[string][]byte{}
	for key, value := range r.store {
		if v := Restored(key, value); v != nil {
			restored[key] = v
		}
	}
	r.store = restored
	r.reload()
	r.state("t", "Empty")
	r.is("a request of the former life", r.join(joinOf("t", p, true, 1)).Err, kerr.ProducerFenced)
	_, err := r.answered(r.ask(Call{Request: initRequest("t", p)})).init()
	r.is("going on as before", err, kerr.ProducerFenced)
	if next := r.init("t", nobody); next.id == p.id || next.epoch != 0 {
		t.Fatalf("%v is followed by %v", p, next)
	}
}

// Nobody will say that he has heard of its end.
func TestARetiredTransactionWithoutParticipantsEnds(t *testing.T) {
	r := newRig(t)
	r.add("t", r.init("t", nobody))
	r.state("t", "Ongoing")
	changes, _ := Retire(maps.All(r.store))
	apply(r.store, Write{Records: changes})
	r.reload()
	r.state("t", "CompleteAbort")
	r.init("t", nobody)
}

func TestOngoingNamesOnlyOpenTransactions(t *testing.T) {
	r := newRig(t)
	r.init("idle", nobody)
	r.add("open", r.init("open", nobody), 1)

	committed := r.init("committed", nobody)
	r.add("committed", committed, 1)
	_, err := r.end(5, "committed", committed, true)
	r.is("the commit", err, nil)

	var found []string
	for key, value := range r.store {
		if id, open := Ongoing(key, value); open {
			found = append(found, id)
		}
	}
	if !slices.Equal(found, []string{"open"}) {
		t.Errorf("expected only the open one, found %q", found)
	}
}

func TestRetiredProducers(t *testing.T) {
	r := newRig(t)
	// The commit of this one gives it another producer id.
	r.store[accountKey("told")] = accountValue(&account{producer: producer{7, ExhaustedEpoch - 1}, former: nobody, marker: nobody, changed: r.now})
	r.reload()
	was := map[string]producer{}
	for _, id := range []string{"told", "decided", "ongoing"} {
		was[id] = r.init(id, nobody)
		r.add(id, was[id], 1)
		r.add(id, was[id], 2)
	}
	for _, id := range []string{"told", "decided"} {
		r.tell()
		_, err := r.end(5, id, was[id], true)
		r.is("the commit", err, nil)
	}
	renewed := r.describe("told").ProducerID
	changes, verdicts := Retire(func(yield func(string, []byte) bool) {
		for _, key := range slices.Sorted(maps.Keys(r.store)) {
			yield(key, r.store[key])
		}
	})
	if want := (map[int64]Verdict{was["told"].id: {1, false}, renewed: {}, was["decided"].id: {1, true}, was["ongoing"].id: {}}); !maps.Equal(verdicts, want) {
		t.Errorf("expected %v, found %v", want, verdicts)
	}
	apply(r.store, Write{Records: changes})
	r.reload()
	if e := r.ends; len(e) != 2 || !e[0].Commit || e[1].Commit || len(e[1].Partitions) != 2 || (producer{e[1].ProducerID, e[1].Epoch}) != was["ongoing"].raised() {
		t.Fatalf("expected a commit, and an abort in both partitions, found %+v", e)
	}
	r.tell()
	_, err := r.end(5, "decided", was["decided"], true)
	r.is("a commit that comes again", err, kerr.ProducerFenced)
	was["told"] = producer{renewed, 0}
	for id, p := range was {
		r.is("a request of before", r.join(joinOf(id, p, true, 1)).Err, kerr.ProducerFenced)
		if next := r.init(id, nobody); next.id == p.id {
			t.Errorf("%s: %v is followed by %v", id, p, next)
		}
	}
}
