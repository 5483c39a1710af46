package index_test

import (
	"bytes"
	"testing"
	"time"

	"thermocline/index"
	"thermocline/tiering/format"
)

// twinOf returns the full key of a run's second copy.
func twinOf(t *testing.T, run format.RunRow) string {
	t.Helper()
	name, err := format.ParseName(run.Key)
	if err != nil {
		t.Fatal(err)
	}
	return format.ObjectKey(cluster, name.Twin().Key())
}

func TestTheSecondCopyStandsInForALostRun(t *testing.T) {
	b := fill(t, 12, 18, 2, small)
	p := b.partition(0)
	run := p.Manifest.Runs[0]
	key := format.ObjectKey(cluster, run.Key)

	whole := b.whole(t, key, run.Size)
	damaged := bytes.Clone(whole)
	damaged[100] ^= 1

	for name, content := range map[string][]byte{"missing": nil, "damaged": damaged, "cut": whole[:100]} {
		replace(t, b.mem, key, content)
		r := b.reader(t, index.Options{BackoffMin: time.Millisecond, BackoffMax: time.Millisecond})

		got, _, err := readOn(t, r, p, 0)
		if err != nil || !bytes.Equal(got, b.want(0, 0, p.TieredEnd)) {
			t.Errorf("%s: expected all records, found %d bytes and the error %v", name, len(got), err)
		}
	}
}
