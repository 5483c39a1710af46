package bench

import (
	"os"
	"strings"
	"testing"
	"time"
)

func TestTableTellsHowWarmKafkaWas(t *testing.T) {
	for expected, spent := range map[string]jvmTime{
		"7.00 (cold)":                 {},
		"7.00 (2.0 %)":                {all: 10, compilers: 0.2, elapsed: 10 * time.Second},
		"7.00 (3.1 %, NOT WARM)":      {all: 10, compilers: 0.31, elapsed: 10 * time.Second},
		"7.00 (10.0 % of 0.10 cores)": {all: 1, compilers: 0.1, elapsed: 10 * time.Second},
		"7.00 (20.0 %, NOT WARM)":     {all: 1, compilers: 0.2, elapsed: 10 * time.Second},
	} {
		var out strings.Builder
		r := newRunner(Options{Out: &out, Peer: "kafka"})
		r.peer.counted = spent
		for _, turn := range []float64{7, 1, 9} {
			r.putTurn(KafkaPlain, variant(rowQuietTime, java), "s", turn, false)
		}
		r.put(Ours, variant(rowQuietTime, java), "s", 10, false)

		r.print()
		if !strings.Contains(out.String(), expected) {
			t.Errorf("expected %q in the table, found:\n%s", expected, &out)
		}

		verdict := "must\n"
		if strings.Contains(expected, "cold") || strings.Contains(expected, "NOT WARM") {
			verdict = "must, but Kafka was not warm\n"
		}
		if !strings.Contains(out.String(), verdict) {
			t.Errorf("expected the verdict %q, found:\n%s", verdict, &out)
		}
	}
}

// A process whose compilers cannot be found must not pass for a warm one.
func TestProcessWithoutCompilersIsRefused(t *testing.T) {
	if spent, err := readJVMTime([]int{os.Getpid()}); err == nil {
		t.Errorf("expected an error, found %+v", spent)
	}
}
