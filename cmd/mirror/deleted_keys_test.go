package mirror

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/wal/batch"
)

// keyed builds the batch of a step: "a=1" is a value, "a=" a tombstone, and "T" before either a transaction's record.
func keyed(offset int64, step string) batch.Batch {
	const producer = 7
	if step == "abort" {
		return abortMarker(kadm.DescribedProducer{ProducerID: producer}, offset, 0)
	}

	o := batch.BuilderOptions{BaseOffset: offset}
	step, o.Transactional = strings.CutPrefix(step, "T")
	if o.Control = step == "commit"; o.Control || o.Transactional {
		o.Transactional, o.Producer = true, &batch.Producer{ID: producer}
	}
	if o.Control {
		return batch.NewBuilder(o).Add(1, []byte{0, 0, 0, 1}, make([]byte, 6)).Build()
	}

	key, value, _ := strings.Cut(step, "=")
	if value == "" {
		return batch.NewBuilder(o).Add(1, []byte(key), nil).Build()
	}
	return batch.NewBuilder(o).Add(1, []byte(key), []byte(value)).Build()
}

// In these logs of the target, "-" marks what the source no longer has.
func TestKeysThatWouldComeBack(t *testing.T) {
	for log, want := range map[string]int{
		"a=1 b=1":                  0,
		"-a=1 b=1":                 1,
		"-a=1 a=2":                 0,
		"-a=1 -a=2":                1,
		"-a=1 -b=1 c=1":            2,
		"-a=1 a=":                  0,
		"-a=1 -a=":                 0,
		"-a=1 -a= -a=2":            1,
		"-Ta=1 commit":             1,
		"-Ta=1 -abort":             0,
		"-a=1 Ta=2 commit":         0,
		"-a=1 -Ta=2 abort":         1,
		"-a=1 Ta=2 -a=3 commit":    1,
		"-Ta=1 a=2 -commit":        0,
		"-a=1 Ta=2 abort Tb=1 b=2": 1,
	} {
		d := newDeletedKeys()
		for offset, step := range strings.Fields(log) {
			step, cleaned := strings.CutPrefix(step, "-")
			b := keyed(int64(offset), step)
			inSource := b
			if cleaned {
				inSource = nil
			}
			if err := d.add(b, inSource); err != nil {
				t.Fatal(err)
			}
		}

		if len(d.unexplained) != want || (d.err() != nil) != (want > 0) {
			t.Errorf("%s: expected %d keys, found %d: %v", log, want, len(d.unexplained), d.err())
		}
	}
}

func TestAKeyThatWasCleanedOutOfABatch(t *testing.T) {
	whole := batch.NewBuilder(batch.BuilderOptions{BaseOffset: 10}).Add(1, []byte("a"), []byte("1")).Add(1, []byte("b"), []byte("1")).Build()
	cleaned, err := batch.Retain(whole, 5000, func(r batch.Record) bool { return r.OffsetDelta == 0 })
	if err != nil {
		t.Fatal(err)
	}

	d := newDeletedKeys()
	if err := d.add(whole, cleaned); err != nil {
		t.Fatal(err)
	}
	if err := d.err(); err == nil || !strings.Contains(err.Error(), "1 key would come back, the first at offset 11") {
		t.Errorf("expected the key at offset 11, found %v", err)
	}
}
