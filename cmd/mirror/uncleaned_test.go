package mirror

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/wal/batch"
)

func compareCompacted(t *testing.T, end int64, theirs, ours []batch.Batch) error {
	m := &mirror{source: withBatches(t, "source", theirs...), target: withBatches(t, "target", ours...)}
	p := pairOf(t, m, end, end)
	p.compacted = true
	return m.compare(t.Context(), p)
}

// In these logs, "+" marks what only the source has, and "-" what only the target has.
func TestAnotherReplicaMayHaveWhatCompactionExplains(t *testing.T) {
	for log, equal := range map[string]bool{
		"a=1":                          true,
		"+a=1 a=2":                     true,
		"+a=1 +a=2 a=3":                true,
		"+a=1 a=":                      true,
		"+a=1 +a=":                     true,
		"+a=1 -b=1 a=2 b=2":            true,
		"+Ta=1 +abort":                 true,
		"+Ta=1 +commit a=2":            true,
		"+a=1":                         false,
		"+a=1 b=1":                     false,
		"a=1 +a=2":                     false,
		"a=1 +a=":                      false,
		"+a= +a=1":                     false,
		"+a=1 Ta=2 abort":              false,
		"+Ta=1 commit":                 false,
		"-Ta=1 +abort Tb=1 commit a=2": false,
		"+a=1 +a= Ta=2 abort":          true,
		"a=1 a= +a=2 +a=":              true,
		"a=1 Ta= abort +a=":            false,
		"Ta=1 +abort":                  false,
		"Ta=1 commit Tb=1 +a=2":        false,
	} {
		var theirs, ours []batch.Batch
		steps := strings.Fields(log + " z=1")
		for offset, step := range steps {
			b := keyed(int64(offset), strings.TrimLeft(step, "+-"))
			if step[0] != '-' {
				theirs = append(theirs, b)
			}
			if step[0] != '+' {
				ours = append(ours, b)
			}
		}

		if err := compareCompacted(t, int64(len(steps)), theirs, ours); (err == nil) != equal || err != nil && !lasts(err) {
			t.Errorf("%s: expected them to be equal: %v, found %v", log, equal, err)
		}
	}
}

func TestEachReplicaMayHaveCleanedAnotherRecordOfABatch(t *testing.T) {
	build := func(value string, kept int32) batch.Batch {
		whole := batch.NewBuilder(batch.BuilderOptions{}).Add(1, []byte("a"), []byte("1")).Add(1, []byte("b"), []byte("1")).Add(1, []byte("c"), []byte(value)).Build()
		b, err := batch.Retain(whole, 5000, func(r batch.Record) bool { return r.OffsetDelta == kept || r.OffsetDelta == 2 })
		must(t, err)
		return b
	}

	for name, c := range map[string]struct {
		ourValue string
		later    [2]string
		equal    bool
	}{
		"both are replaced":    {"1", [2]string{"a=2", "b=2"}, true},
		"the source's is not":  {"1", [2]string{"z=2", "b=2"}, false},
		"the target's is not":  {"1", [2]string{"a=2", "z=2"}, false},
		"a shared one differs": {"x", [2]string{"a=2", "b=2"}, false},
	} {
		first, second := keyed(3, c.later[0]), keyed(4, c.later[1])
		err := compareCompacted(t, 5, []batch.Batch{build("1", 0), first, second}, []batch.Batch{build(c.ourValue, 1), first, second})
		if (err == nil) != c.equal {
			t.Errorf("%s: expected them to be equal: %v, found %v", name, c.equal, err)
		}
	}
}

func TestALaterValueExplainsNoMissingRecordOfATopicThatIsNotCompacted(t *testing.T) {
	first, second := keyed(0, "a=1"), keyed(1, "a=2")
	m := &mirror{source: withBatches(t, "source", first, second), target: withBatches(t, "target", second)}

	if err := m.compare(t.Context(), pairOf(t, m, 2, 2)); !errors.Is(err, differsAt(0)) {
		t.Errorf("expected a difference at offset 0, found %v", err)
	}
}

func TestAValueWhoseTombstoneIsMissingIsFoundAnywhereInItsBatch(t *testing.T) {
	values := batch.NewBuilder(batch.BuilderOptions{}).Add(1, []byte("a"), []byte("1")).Add(1, []byte("b"), []byte("1")).Add(1, []byte("c"), []byte("1")).Build()
	last := keyed(4, "z=1")

	for _, tombstone := range []string{"a=", "b=", "c="} {
		err := compareCompacted(t, 5, []batch.Batch{values, keyed(3, tombstone), last}, []batch.Batch{values, last})
		if !errors.Is(err, differsAt(3)) {
			t.Errorf("%s: expected a difference at offset 3, found %v", tombstone, err)
		}
	}
}

func TestAnotherProducersMarkerDoesNotStandInForAMissingOne(t *testing.T) {
	record, others, own, last := keyed(0, "Ta=1"), abortMarker(kadm.DescribedProducer{ProducerID: 8}, 1, 0), keyed(2, "abort"), keyed(3, "z=1")

	err := compareCompacted(t, 4, []batch.Batch{record, others, own, last}, []batch.Batch{record, others, last})
	if !errors.Is(err, differsAt(2)) {
		t.Errorf("expected a difference at offset 2, found %v", err)
	}
}

// Only the source has a=1, and its leader changes before the rest of its log is read.
func TestASourceThatCannotBeReadOnExplainsNoMissingValue(t *testing.T) {
	u := newUncleaned()
	must(t, u.add(keyed(0, "a=1"), nil))

	err := u.check(t.Context(), withLog(t, "a=1 b=1", kerr.NotLeaderForPartition.Code), withLog(t, "", 0))
	if !errors.Is(err, kerr.NotLeaderForPartition) || lasts(err) {
		t.Errorf("expected another attempt, found %v", err)
	}
}
