//go:build stores

package tables

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
	"thermocline/metadata/schema"
)

// plan is a topic that topics_test.py has generated.
type plan struct {
	Name       string
	Partitions int32
	Config     map[string]*string
	// Outlives tells that retention takes each record as soon as the table has it.
	Compacted, Outlives bool
	Schemas             []struct {
		ID            int32
		Type          schema.Type
		Subject, Text string
	}
	// Rounds are the records of each commit, and Written the table's rows after each.
	Rounds  [][]*kgo.Record
	Written []int
	// In the end the records before Starts are deleted, or the rows before Since expire. Rows is how many are left.
	Starts []int64
	Since  time.Time
	Rows   int
}

// generated is a cluster of one broker on a file:// store, with the topics of a seed.
type generated struct {
	*site
	seed   int64
	store  string
	plans  []plan
	client *kgo.Client
}

func TestEnginesAnswerAsAPlainListDoes(t *testing.T) {
	t.Parallel()
	seed, err := strconv.ParseInt(cmp.Or(os.Getenv("SEED"), "1"), 10, 64)
	if err != nil {
		t.Fatalf("expected a whole number as SEED: %v", err)
	}
	t.Logf("to repeat this run: make tables SEED=%d", seed)

	g := startGenerated(t, seed)
	g.createTopics()
	g.produce()
	replayed := g.replay(g.plans[0])
	g.deleteRecords()
	g.expireRows()

	var names []string
	for _, p := range g.plans {
		d, err := g.reach(p.Name, p.Rows)
		if err != nil {
			t.Error(err) // The engines will say which rows are wrong.
		}
		if p.Config["thermocline.table.mode"] != nil {
			g.checkUpsertHistory(d)
		}
		names = append(names, p.Name)
	}

	user, password := g.addUser(g.client)
	var queries sync.WaitGroup
	for _, engine := range engines {
		j := Job{Engine: engine, Catalog: g.HTTP(0) + "/iceberg", User: user, Password: password, Tables: names, Replayed: replayed}
		queries.Go(func() { g.checkAnswers(j) })
	}
	queries.Wait()

	must(t, g.Brokers[0].Kill())
	exports := t.TempDir()
	for _, name := range names {
		g.run("table", "export", name, "--store", g.store, "--output", filepath.Join(exports, name))
	}
	g.checkAnswers(Job{Engine: "duckdb", Exports: exports, Tables: names})
}

func startGenerated(t *testing.T, seed int64) *generated {
	g := &generated{seed: seed, store: "file://" + t.TempDir()}
	settings := map[string]string{
		"tiering.erasure.deadline.ms": "20s", "tiering.delete.delay.ms": "10s", "log.cleaner.backoff.ms": "1s", "log.retention.check.interval.ms": "1s",
	}
	g.site = start(t, processes.Options{Brokers: 1, StoreURL: g.store, Settings: settings})

	out, err := python(g.ctx, g.engines, "topics_test.py", fmt.Sprint(seed))
	must(t, err)
	must(t, json.Unmarshal(out, &g.plans))

	g.client, err = kgo.NewClient(kgo.SeedBrokers(g.Bootstrap()...), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	must(t, err)
	t.Cleanup(g.client.Close)
	return g
}

func (g *generated) createTopics() {
	// Some changes of the schemas are not compatible.
	g.run("schema", "config", "--level", "NONE", "--registry", "http://"+g.registry)

	for _, p := range g.plans {
		for _, s := range p.Schemas {
			id := register(g.T, "http://"+g.registry, s.Subject, schema.Schema{Type: s.Type, Text: s.Text})
			if id != s.ID {
				g.Fatalf("expected the schema id %d, found %d", s.ID, id)
			}
		}

		config := map[string]*string{"thermocline.table": new("schema"), "retention.ms": new("-1")}
		maps.Copy(config, p.Config)
		if p.Outlives {
			config["retention.ms"] = new("1000") // Retention may be late by a sixteenth of this.
		}
		if p.Compacted {
			// Compaction waits until the table has every record.
			config["cleanup.policy"] = new("compact")
			config["min.compaction.lag.ms"] = new("9000000000000")
		}
		_, err := kadm.NewClient(g.client).CreateTopic(g.ctx, p.Partitions, 1, config, p.Name)
		must(g.T, err)
	}
}

// produce gives each round its own commit. After a topic's last round it lets compaction begin, or waits for a merge.
func (g *generated) produce() {
	for round := range g.plans[0].Rounds {
		active := slices.DeleteFunc(slices.Clone(g.plans), func(p plan) bool { return round >= len(p.Rounds) })
		for _, p := range active {
			must(g.T, g.client.ProduceSync(g.ctx, p.Rounds[round]...).FirstErr())
		}

		for _, p := range active {
			g.await(p.Name, p.Written[round])
			switch {
			case round < len(p.Rounds)-1:
			case p.Compacted:
				g.run("topic", "alter", p.Name, "--config", "min.compaction.lag.ms=0", "--config", "max.compaction.lag.ms=1000", "-b", g.Bootstrap()[0])
			default:
				g.awaitMerge(p.Name, p.Written[round])
			}
		}
	}
}

func (g *generated) awaitMerge(table string, rows int) {
	must(g.T, faults.Until(g.ctx, table+" is merged", func() error {
		for _, s := range g.await(table, rows).Metadata.Snapshots {
			if s.Summary["operation"] == "replace" {
				return nil
			}
		}
		return errors.New("no snapshot replaces files")
	}))
}

// replay returns a Parquet file with all records of a topic.
func (g *generated) replay(p plan) string {
	want := len(slices.Concat(p.Rounds...))
	must(g.T, faults.Until(g.ctx, "replay finds all records", func() error {
		out, err := processes.Command(g.ctx, binary, "replay", p.Name, "--store", g.store, "--format", "ndjson", "--quiet")
		if found := strings.Count(out, "\n"); err == nil && found != want {
			return fmt.Errorf("expected %d, found %d", want, found)
		}
		return err
	}))

	file := filepath.Join(g.TempDir(), "replayed.parquet")
	g.run("replay", p.Name, "--store", g.store, "--format", "parquet", "--output", file)
	return file
}

func (g *generated) deleteRecords() {
	var starts kadm.Offsets
	for _, p := range g.plans {
		for partition, start := range p.Starts {
			if start > 0 {
				starts.AddOffset(p.Name, int32(partition), start, -1)
			}
		}
	}

	deleted, err := kadm.NewClient(g.client).DeleteRecords(g.ctx, starts)
	must(g.T, errors.Join(err, deleted.Error()))
}

// expireRows waits until the tables that outlive their topics are alone with their rows, and then shortens their retention.
func (g *generated) expireRows() {
	for _, p := range g.plans {
		if p.Outlives {
			must(g.T, faults.AwaitEmpty(g.ctx, g.client, p.Name))
		}
		if !p.Since.IsZero() {
			retention := fmt.Sprint("thermocline.table.retention.ms=", time.Since(p.Since).Milliseconds())
			g.run("topic", "alter", p.Name, "--config", retention, "-b", g.Bootstrap()[0])
		}
	}
}

// checkUpsertHistory demands that the engines will meet all that such a table can have.
func (g *generated) checkUpsertHistory(d described) {
	rewritten := false
	for _, s := range d.Metadata.Snapshots {
		rewritten = rewritten || s.Summary["operation"] == "overwrite" && s.Summary["deleted-data-files"] == "1"
	}

	if !rewritten || d.total("total-delete-files") < 2 {
		g.Errorf("expected a rewritten file and several delete files, found %v", d.Metadata.Snapshots)
	}
}

func (g *generated) checkAnswers(j Job) {
	j.Seed = g.seed
	out, err := j.RunScript(g.ctx, g.engines, "answers_test.py")
	if err != nil {
		g.Error(err)
		return
	}
	g.Logf("%s: %s", j.Engine, out)
}
