//go:build chaos

package chaos

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"thermocline/localstack/faults"
	"thermocline/localstack/faults/transactions"
)

var withTables = flag.Bool("tables", false, "make tables of the topics, and have DuckDB read them in the end (`make tables` installs it)")

// tabled are the topics that become tables: one of idempotent producers, and one of transactions.
var tabled = []string{events, ledger}

func enginesPython(t *testing.T) string {
	cache, err := os.UserCacheDir()
	must(t, err)
	python := filepath.Join(cache, "thermocline", "engines", "bin", "python")
	if _, err := os.Stat(python); err != nil {
		t.Fatalf("DuckDB is not installed: run `make tables` once (%v)", err)
	}
	return python
}

func beginTables(t *testing.T, w *World) {
	enginesPython(t)
	for _, topic := range tabled {
		must(t, w.CLI(t.Context(), "topic", "alter", topic, "--config", "thermocline.table=bytes"))
	}
}

// verifyTables compares the rows that DuckDB finds with a committed read. Nobody writes any more.
func verifyTables(t *testing.T, w *World) {
	ctx, cancel := context.WithTimeout(t.Context(), 4*patience)
	defer cancel()
	adm, err := faults.Admin(w.Cluster)
	must(t, err)
	defer adm.Close()
	want := map[string]map[int32][]int64{events: {}, ledger: {}}
	ends, err := transactions.Ends(ctx, adm, events)
	must(t, err)
	for p, end := range ends {
		for offset := range end {
			want[events][p] = append(want[events][p], offset)
		}
	}
	ends, err = transactions.Ends(ctx, adm, ledger)
	must(t, err)
	read, err := transactions.Read(ctx, transactions.ReadOptions{Bootstrap: w.Bootstrap(), Topic: ledger, Name: "for the table", Committed: true}, ends)
	must(t, err)
	for p, log := range read.Logs {
		for _, e := range log {
			if e.Marker == transactions.Record {
				want[ledger][p] = append(want[ledger][p], e.Offset)
			}
		}
	}
	attempt := 0
	must(t, faults.Until(ctx, "the tables have what a committed read has", func() error {
		attempt++ // A broker may have been drained.
		return compareTables(ctx, t, w.HTTP(attempt%len(w.Brokers)), want)
	}))
}

func compareTables(ctx context.Context, t *testing.T, broker string, want map[string]map[int32][]int64) error {
	job, err := json.Marshal(map[string]any{"Engine": "duckdb", "Catalog": broker + "/iceberg", "Tables": tabled, "Store": "", "User": "", "Password": ""})
	must(t, err)
	var said strings.Builder
	cmd := exec.CommandContext(ctx, enginesPython(t), "-B", "../tables/query_test.py", string(job))
	cmd.Stderr, cmd.Env = &said, append(os.Environ(), "AWS_EC2_METADATA_DISABLED=true")
	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("duckdb: %w: %.2000s", err, said.String())
	}
	var tables [][]struct {
		Partition int32 `json:"kafka_partition"`
		Offset    int64 `json:"kafka_offset"`
	}
	must(t, json.Unmarshal(out, &tables))
	for i, topic := range tabled {
		found := map[int32][]int64{}
		for _, r := range tables[i] {
			found[r.Partition] = append(found[r.Partition], r.Offset)
		}
		for p := range int32(partitions) {
			if slices.Sort(found[p]); !slices.Equal(found[p], want[topic][p]) {
				return fmt.Errorf("%s/%d: expected the %d committed records, found %d rows that differ", topic, p, len(want[topic][p]), len(found[p]))
			}
		}
		t.Logf("DuckDB has read the %d committed records of %s", len(tables[i]), topic)
	}
	return nil
}
