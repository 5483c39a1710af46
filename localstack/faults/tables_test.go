package faults_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/ingest/partition"
	"thermocline/ingest/restore"
	"thermocline/ingest/upkeep/tables"
	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/object"
)

// tableState is a part of what `table describe` says.
type tableState struct {
	Rows     int64  `json:"rows"`
	Behind   *int64 `json:"behind"`
	OnlyHere int64  `json:"offsets_only_in_table"`
	Location string `json:"location"`
}

func awaitTable(ctx context.Context, c *processes.Cluster, rows, onlyHere int64) error {
	return faults.Until(ctx, fmt.Sprintf("the table has %d rows, and is all that is left of %d offsets", rows, onlyHere), func() error {
		said, err := faults.CLI(ctx, binary, "table", "describe", "state", "-o", "json", "--http", c.HTTP(0))
		if err != nil {
			return err
		}

		var found tableState
		if err := json.Unmarshal([]byte(said), &found); err != nil {
			return err
		}
		if found.Rows != rows || found.OnlyHere != onlyHere || found.Behind == nil || *found.Behind > 0 {
			return fmt.Errorf("found %s", said)
		}
		return nil
	})
}

// awaitDeletionInCheckpoint also waits for the log start that retention has moved.
func awaitDeletionInCheckpoint(ctx context.Context, store object.Store, before int64) error {
	return faults.Until(ctx, "a checkpoint has the deletion", func() error {
		plan, err := restore.Read(ctx, restore.Options{Store: store}, 0)
		if err != nil {
			return err
		}

		topic := plan.Topics[slices.IndexFunc(plan.Topics, func(t *metadata.Topic) bool { return t.Name == "state" })]
		for _, s := range plan.Shards {
			v, ok := s.State.View(partition.Key{Topic: topic.ID})
			if ok && v.LogStart >= before && settings.DeletionsOf(topic.Config).Before[0] == before {
				return nil
			}
		}
		return fmt.Errorf("found %v", topic.Config)
	})
}

// drillMissesTable drills a copy while the table's data files are away, and then the whole table.
func drillMissesTable(ctx context.Context, t *testing.T, directory string) {
	for _, pattern := range []string{"*/tables/state/*/data", "*/tables/state"} {
		found, err := filepath.Glob(filepath.Join(directory, pattern))
		must(t, err)
		away := filepath.Join(t.TempDir(), "away")
		must(t, os.Rename(found[0], away))

		said, err := faults.CLI(ctx, binary, "promote", "--store", "file://"+directory, "--drill")
		if err == nil || !strings.Contains(fmt.Sprint(said, err), "the table of state") {
			t.Errorf("without %s: expected the drill to fail, found %v and %s", pattern, err, said)
		}
		must(t, os.Rename(away, found[0]))
	}

	_, err := faults.CLI(ctx, binary, "promote", "--store", "file://"+directory, "--drill", "--sample")
	must(t, err)
}

// harmEachObjectOfTheTable removes and truncates each in turn. Either the drill fails and --verify mends it, or the table is as before.
func harmEachObjectOfTheTable(ctx context.Context, t *testing.T, from, directory string) {
	files, err := filepath.Glob(filepath.Join(directory, "*/tables/state/*/*/*"))
	must(t, err)
	whole, noticed := currentTable(ctx, t, directory), 0

	for i, file := range slices.Concat(files, files) {
		harmed := filepath.Join(t.TempDir(), "copy")
		must(t, os.CopyFS(harmed, os.DirFS(directory)))
		file = harmed + strings.TrimPrefix(file, directory)
		if i < len(files) {
			must(t, os.Remove(file))
		} else {
			must(t, os.Truncate(file, 1))
		}
		if currentTable(ctx, t, harmed) == whole {
			continue
		}

		noticed++
		if _, err := faults.CLI(ctx, binary, "promote", "--store", "file://"+harmed, "--drill"); err == nil {
			t.Errorf("%s is harmed, and the drill passes", file)
		}
		_, err := faults.CLI(ctx, binary, "store", "copy", "--from", from, "--to", "file://"+harmed, "--verify")
		if got := currentTable(ctx, t, harmed); err != nil || got != whole {
			t.Errorf("%s is harmed: expected --verify to bring back %s, found %s and %v", file, whole, got, err)
		}
	}

	const kinds = 4 // the metadata file, the manifest list, a manifest and a data file
	if noticed < 2*kinds {
		t.Errorf("expected each of %d kinds of objects to matter, found %d harms that do", kinds, noticed)
	}
}

// currentTable reads all files of the table in a directory, and returns its version or the failure.
func currentTable(ctx context.Context, t *testing.T, directory string) string {
	store, err := restore.OpenReadOnly(ctx, "file://"+directory, object.Options{})
	must(t, err)
	defer func() { must(t, object.Close(store)) }()

	plan, err := restore.Read(ctx, restore.Options{Store: store}, 0)
	must(t, err)
	topic := plan.Topics[slices.IndexFunc(plan.Topics, func(t *metadata.Topic) bool { return t.Name == "state" })]

	bucket := tables.Bucket{Store: store, Cluster: plan.Cluster}
	version, err := bucket.Load(ctx, topic)
	if err = errors.Join(err, bucket.Check(ctx, topic, false)); err != nil {
		return err.Error()
	}
	return fmt.Sprint("version ", version.Version)
}

// goingBackKeepsTheTable: the promoted site has lost the table's data files, which the old site has.
func goingBackKeepsTheTable(ctx context.Context, t *testing.T, old, directory string) {
	whole := currentTable(ctx, t, directory)
	found, err := filepath.Glob(filepath.Join(directory, "*/tables/state/*/data"))
	must(t, errors.Join(err, os.RemoveAll(found[0])))

	said, err := faults.CLI(ctx, binary, "store", "copy", "--from", "file://"+directory, "--to", old, "--discard-old-records")
	if err == nil || !strings.Contains(fmt.Sprint(said, err), "the only intact copy") {
		t.Fatalf("expected a refusal, found %v and %s", err, said)
	}

	_, err = faults.CLI(ctx, binary, "promote", "--store", "file://"+directory, "--old-store", old)
	if got := currentTable(ctx, t, directory); err != nil || got != whole {
		t.Errorf("expected %s from the old site, found %s and %v", whole, got, err)
	}
}

// The topic keeps its records for a millisecond, so the table has them only because retention waits for it.
func TestATableThatOutlivesItsTopicSurvivesTheLossOfTheSite(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	from, to := "file://"+filepath.Join(dir, "bucket"), "file://"+filepath.Join(dir, "copy")
	quick := map[string]string{"tiering.segment.ms": "300ms", "restore.age.ms": "1s", "log.retention.check.interval.ms": "300"}

	c, ctx := cluster(t, quick, func(o *processes.Options) { o.Dir, o.Brokers = dir, 1 })
	run := func(args ...string) (string, error) {
		return faults.CLI(ctx, binary, append(args, "-b", c.Bootstrap()[0])...)
	}
	must(t, faults.CreateTopic(ctx, c, "state", 1, map[string]string{"retention.ms": "1"}))
	said, err := run("topic", "alter", "state", "-c", "thermocline.table.mode=upsert")
	if err != nil || !strings.Contains(said, "the topic has no table") {
		t.Errorf("expected a warning that a mode alone makes no table, found %v and %s", err, said)
	}
	_, err = run("topic", "alter", "state", "-c", "thermocline.table=text")
	must(t, err)

	// Keys 0 to 9 have their latest values at the offsets 90 to 99.
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()...), kgo.DefaultProduceTopic("state"))
	must(t, err)
	defer cl.Close()
	var records []*kgo.Record
	for i := range 100 {
		records = append(records, kgo.KeyStringRecord(fmt.Sprint(i%10), fmt.Sprint(i)))
	}
	must(t, cl.ProduceSync(ctx, records...).FirstErr())
	must(t, awaitTable(ctx, c, 10, 100))

	// The copy gets an older version of the table too, which a restore would silently fall back to.
	must(t, faults.Until(ctx, "the copy has the table", func() error {
		_, err := faults.CLI(ctx, binary, "store", "copy", "--from", from, "--to", to)
		if found, _ := filepath.Glob(filepath.Join(dir, "copy", "*", "tables")); err == nil && len(found) == 0 {
			return errors.New("no checkpoint has it yet")
		}
		return err
	}))

	for _, refused := range []string{"delete state", "alter state -c thermocline.table=off", "empty state", "trim state --before offset:92"} {
		if said, err := run(strings.Fields("topic " + refused)...); err == nil || !strings.Contains(fmt.Sprint(said, err), "the topic no longer has") {
			t.Fatalf("%v: expected to be told what would go, found %v and %s", refused, err, said)
		}
	}

	// No record is that old, so the first of them must not take any row.
	for _, before := range []string{"30d", "offset:92"} {
		_, err := run("topic", "trim", "state", "--before", before, "--with-table")
		must(t, err)
	}

	must(t, awaitDeletionInCheckpoint(ctx, bucket(t, dir), 92))
	for _, args := range [][]string{{"store", "copy", "--from", from, "--to", to}, {"store", "copy", "--from", from, "--to", to, "--verify"}} {
		_, err := faults.CLI(ctx, binary, args...)
		must(t, err)
	}
	must(t, c.Brokers[0].Kill())
	drillMissesTable(ctx, t, filepath.Join(dir, "copy"))
	_, err = faults.CLI(ctx, binary, "store", "copy", "--from", from, "--to", to)
	must(t, err)
	harmEachObjectOfTheTable(ctx, t, from, filepath.Join(dir, "copy"))

	// A promotion names a table that the copy has lost, and --verify brings it back.
	folders, err := filepath.Glob(filepath.Join(dir, "copy", "*", "tables"))
	must(t, errors.Join(err, os.RemoveAll(folders[0])))
	if said, err := faults.CLI(ctx, binary, "promote", "--store", to, "--old-store", from, "--dry-run"); !strings.Contains(fmt.Sprint(said, err), "its table is missing") {
		t.Errorf("expected a gap, found %v and %s", err, said)
	}
	_, err = faults.CLI(ctx, binary, "store", "copy", "--from", from, "--to", to, "--verify")
	must(t, err)

	_, err = faults.CLI(ctx, binary, "promote", "--store", to, "--old-store", from)
	must(t, err)
	goingBackKeepsTheTable(ctx, t, from, filepath.Join(dir, "copy"))

	promoted, ctx := cluster(t, map[string]string{"store.url": to, "tiering.segment.ms": "300ms"}, func(o *processes.Options) { o.Brokers = 1 })
	must(t, awaitTable(ctx, promoted, 8, 8))
}
