package bench

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
)

func TestGreatestDistance(t *testing.T) {
	for printed, expected := range map[string]time.Duration{
		"0 10\n1 10\n1 20\n0 30\n":        0,
		"begin\n0 10\n0 50\n1 20\n1 60\n": 30 * time.Millisecond,
		"0 10\n0 90\n1 80\n2 10\n":        80 * time.Millisecond, // A partition counts before it has begun.
	} {
		got, err := parseStamps(strings.NewReader(printed))
		if found := greatestDistance(got.stamps); err != nil || found != expected {
			t.Errorf("%q: expected %v, found %v, %v", printed, expected, found, err)
		}
	}

	if _, err := parseStamps(strings.NewReader("0 10\n% ERROR\n")); err == nil {
		t.Error("expected an error for a line that is no record")
	}
}

// A dataset comes back as it was written, and the check notices when it does not.
func TestDatasetIsReadBack(t *testing.T) {
	c, err := kfake.NewCluster(kfake.NumBrokers(3))
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	d := dataset{topic: "small", partitions: 3, each: 3, busy: 1, span: 300 * time.Minute, steps: 10}
	if err := d.write(t.Context(), &target{seeds: c.ListenAddrs()}); err != nil {
		t.Fatal(err)
	}
	got, err := readDataset(t.Context(), nil, franz, c.ListenAddrs(), d, "")
	if err != nil || len(got.stamps) != 306 {
		t.Fatalf("expected 306 records, found %d, %v", len(got.stamps), err)
	}

	if found := d.longestBatch(); found != 29*time.Minute {
		t.Errorf("expected batches of 29 minutes, found %v", found)
	}

	reversed := slices.Clone(got.stamps)
	slices.Reverse(reversed)
	for fault, stamps := range map[string][]stamp{
		"missing":  got.stamps[1:],
		"repeated": slices.Concat(got.stamps[:1], got.stamps[:305]),
		"reversed": reversed,
	} {
		if d.check(stamps) == nil {
			t.Errorf("expected an error for %s records", fault)
		}
	}
}

func TestComparedDatasetsHaveTheSameBytes(t *testing.T) {
	if wide.bytes() != narrow.bytes() {
		t.Errorf("expected %d bytes in 1,000 partitions as in 12, found %d", narrow.bytes(), wide.bytes())
	}
}
