package mirror

import (
	"fmt"
	"strings"
	"testing"

	"thermocline/wal/batch"
)

func TestEachPartOfACompactedRecordIsCompared(t *testing.T) {
	build := func(producer, timestamp int64, key string, value []byte, headers ...batch.Header) batch.Batch {
		return batch.NewBuilder(batch.BuilderOptions{Producer: &batch.Producer{ID: producer}}).Add(timestamp, []byte(key), value, headers...).Build()
	}
	theirs := build(7, 1, "a", []byte{})

	for part, ours := range map[string]batch.Batch{
		"producer":  build(8, 1, "a", []byte{}),
		"timestamp": build(7, 2, "a", []byte{}),
		"key":       build(7, 1, "b", []byte{}),
		"tombstone": build(7, 1, "a", nil),
		"header":    build(7, 1, "a", []byte{}, batch.Header{Key: []byte("h")}),
	} {
		if sameBatch(theirs, ours, true) {
			t.Errorf("%s: expected a difference", part)
		}
	}
}

// Both logs begin at offset 2, inside their only batch.
func TestRecordsBeforeTheLogStartAreNotCompared(t *testing.T) {
	builder := batch.NewBuilder(batch.BuilderOptions{})
	for _, key := range []string{"a", "b", "c", "d"} {
		builder.Add(1, []byte(key), []byte("value"))
	}
	whole := builder.Build()

	for firstKept, equal := range map[int32]bool{0: true, 1: true, 2: true, 3: false} {
		erased, err := batch.Retain(whole, batch.KeepHorizon, func(r batch.Record) bool { return r.OffsetDelta >= firstKept })
		must(t, err)
		m := newTestMirror(t, withBatches(t, "source", whole), withBatches(t, "target", erased), "t", "")

		for _, compacted := range []bool{false, true} {
			p := pairOf(t, m, 4, 4)
			p.from.start, p.to.start, p.compacted = 2, 2, compacted

			if err := m.compare(t.Context(), p); (err == nil) != equal {
				t.Errorf("with records from %d on in the target, compacted %t: expected equal: %t, found %v", firstKept, compacted, equal, err)
			}
		}
	}
}

func TestAnACLIsPendingUntilTheTargetHasIt(t *testing.T) {
	for hosts, want := range map[string]int{"10.0.0.1": 1, "10.0.0.1 10.0.0.2": 0} {
		m, s := newTestMirror(t, withACLsFrom(t, "10.0.0.1", "10.0.0.2"), withACLsFrom(t, strings.Fields(hosts)...), "t", ""), &survey{}
		m.ACLs = true

		pending := m.pending(t.Context(), s, nil)
		if len(pending) != want || strings.Count(fmt.Sprint(pending), "from 10.0.0.2") != want || len(s.first()) > 0 {
			t.Errorf("with %s in the target: expected %d pending, found %v and %v", hosts, want, pending, s.first())
		}
	}
}

func TestTheDeletionOfASchemaIsPendingUntilItIsCopied(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/a/versions "+intSchema, "")
	m.expect(m.start(false), "")

	m.source.expect("DELETE /subjects/a", "")
	m.expect(m.start(true), "the deletion of version 1 of subject a: not copied yet")
	m.target.expect("GET /subjects", `["a"]`)

	m.expect(m.start(false), "")
	m.expect(m.start(true), "")
}

// What is pending gets the heading "the target is behind", which promises that a round mends it.
func TestOnlyAMissingSchemaIsPending(t *testing.T) {
	registries := newMigration(t, nil)
	expect := func(pending, troubles int) {
		t.Helper()
		s := &survey{}
		found := (&mirror{schemas: registries.start(true)}).pending(t.Context(), s, nil)
		if len(found) != pending || len(s.first()) != troubles {
			t.Errorf("expected %d pending and %d others, found %v and %v", pending, troubles, found, s.first())
		}
	}

	registries.source.expect("POST /subjects/conflict/versions "+intSchema, `"id"`)
	registries.source.expect(`POST /subjects/missing/versions {"schema":"\"string\""}`, `"id"`)
	expect(1, 0)

	registries.target.expect("POST /subjects/conflict/versions "+longSchema, `"id"`)
	expect(0, 1)

	registries.source = startRegistry(t, map[string]string{"/subjects": "not JSON"})
	expect(0, 1)
}

func TestASchemaWhoseIDIsTakenIsNotJustMissing(t *testing.T) {
	m := newMigration(t, nil)
	m.source.expect("POST /subjects/a/versions "+intSchema, `"id":1,`)
	m.target.expect("POST /subjects/own/versions "+longSchema, `"id":1,`)

	m.expect(m.start(true), "--exclude-subjects")
	m.expect(m.start(false), "--exclude-subjects")

	m.target.expect("DELETE /subjects/own", "")
	m.expect(m.start(true), "--exclude-subjects")

	// Subjects with the same schema share its id.
	m = newMigration(t, nil)
	m.source.expect("POST /subjects/a/versions "+intSchema, `"id":1,`)
	m.expect(m.start(false), "")
	m.source.expect("POST /subjects/b/versions "+intSchema, `"id":1,`)
	m.expect(m.start(true), "not copied yet")
}

// A subject may have one text under several ids, which differ in their metadata or rules.
func TestAnIDIsTakenByWhatIsUnderIt(t *testing.T) {
	const withOwner = `{"schema":"\"int\"","metadata":{"properties":{"owner":"x"}}}`

	m := newMigration(t, nil)
	m.source.expect("POST /subjects/a/versions "+intSchema, `"id":1,`)
	m.source.expect("POST /subjects/a/versions "+withOwner, `"id":2,`)
	m.expect(m.start(false), "")
	m.source.expect("POST /subjects/b/versions "+intSchema, `"id":1,`)
	m.expect(m.start(true), "not copied yet")

	must(t, m.subjects.exclude.Set("a"))
	m.expect(m.start(true), "not copied yet")
	m.expect(m.start(false), "")

	m = newMigration(t, nil)
	m.source.expect("POST /subjects/a/versions "+intSchema, `"id":1,`)
	m.target.expect("POST /subjects/own/versions "+withOwner, `"id":1,`)
	m.expect(m.start(true), "another schema with the id 1")
}
