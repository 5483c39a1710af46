//go:build stores

package tables

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/processes"
	"thermocline/wal/sleep"
)

// These are in history_test.py too.
const (
	batchRecords   = 100
	deletedRecords = 150
)

// buildHurried returns a binary whose logins last 20 seconds, and whose tables commit every two.
func buildHurried(t *testing.T) string {
	dir := t.TempDir()
	replaced := map[string]string{}
	for _, edit := range []struct{ file, from, to string }{
		{"cmd/admin/gate/sessions.go", "sessionLasts = 12 * time.Hour", "sessionLasts = 20 * time.Second"},
		{"ingest/upkeep/tables/maintain.go", "commitEvery = 15 * time.Second", "commitEvery = 2 * time.Second"},
	} {
		path, err := filepath.Abs("../../" + edit.file)
		must(t, err)
		text, err := os.ReadFile(path)
		must(t, err)
		if !bytes.Contains(text, []byte(edit.from)) {
			t.Fatalf("expected %q in %s: adapt this test", edit.from, edit.file)
		}

		replaced[path] = filepath.Join(dir, filepath.Base(path))
		must(t, os.WriteFile(replaced[path], bytes.Replace(text, []byte(edit.from), []byte(edit.to), 1), 0o600))
	}

	overlay, err := json.Marshal(map[string]any{"Replace": replaced})
	must(t, err)
	must(t, os.WriteFile(dir+"/overlay.json", overlay, 0o600))

	build := exec.CommandContext(t.Context(), "go", "build", "-overlay", dir+"/overlay.json", "-o", dir+"/thermocline", "thermocline/cmd/thermocline")
	build.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return dir + "/thermocline"
}

// produceBatch writes records whose values are their offsets.
func produceBatch(ctx context.Context, cl *kgo.Client, number int) error {
	var records []*kgo.Record
	for i := range batchRecords {
		records = append(records, kgo.StringRecord(fmt.Sprint(number*batchRecords+i)))
	}
	return cl.ProduceSync(ctx, records...).FirstErr()
}

func TestSparkFollowsATablesHistory(t *testing.T) {
	s := start(t, processes.Options{Binary: buildHurried(t), Brokers: 1})
	s.run("topic", "create", "numbers", "--partitions", "1", "--config", "thermocline.table=text", "-b", s.Bootstrap()[0])
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.Bootstrap()...), kgo.DefaultProduceTopic("numbers"))
	must(t, err)
	defer cl.Close()

	const batches = 3
	for number := range batches {
		must(t, produceBatch(s.ctx, cl, number))
		s.await("numbers", (number+1)*batchRecords)
	}

	// That drops one file and rewrites another.
	var start kadm.Offsets
	start.AddOffset("numbers", 0, deletedRecords, -1)
	deleted, err := kadm.NewClient(cl).DeleteRecords(s.ctx, start)
	must(t, errors.Join(err, deleted.Error()))
	s.await("numbers", batches*batchRecords-deletedRecords)

	producing, stop := context.WithCancel(s.ctx)
	ended := make(chan error)
	go func() {
		var err error
		for number := batches; err == nil && sleep.For(producing, time.Second); number++ {
			err = produceBatch(s.ctx, cl, number)
		}
		ended <- err
	}()

	j := Job{Engine: "spark", Catalog: s.HTTP(0) + "/iceberg"}
	j.User, j.Password = s.addUser(cl)
	out, err := j.RunScript(s.ctx, s.engines, "history_test.py")
	stop()
	must(t, errors.Join(err, <-ended))
	t.Logf("%s", out)
}
