package main

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
	"thermocline/tiering/object/file"
	"thermocline/tiering/object/memory"
)

func TestAnExportSaysItsAgeAndValidSQL(t *testing.T) {
	written := time.Date(2026, 3, 4, 6, 55, 0, 0, time.UTC)
	snapshot := iceberg.Snapshot{ID: 1, AtMilli: written.UnixMilli()}
	v := &tables.Version{Table: &iceberg.Table{Snapshots: []iceberg.Snapshot{snapshot}}}

	for _, c := range []struct {
		later time.Duration
		want  string
	}{
		{3 * time.Hour, "the snapshot of 2026-03-04T06:55:00Z (3 h old)"},
		{-time.Minute, "(0 s old)"},
		{0, "iceberg_scan('ann''s flights', "},
	} {
		found := exportSummary(v, "ann's flights", written.Add(c.later))
		if !strings.Contains(found, c.want) {
			t.Errorf("expected %q in %q", c.want, found)
		}
	}
}

func TestAnExportBeforeTheFirstSnapshotAdvisesToWait(t *testing.T) {
	dir := t.TempDir()
	store, err := file.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := object.Close(store); err != nil {
		t.Fatal(err)
	}
	output := filepath.Join(t.TempDir(), "flights")

	_, err = execute(t, "", "table", "export", "flights", "--store", "file://"+dir, "--cluster", "c", "--output", output)
	if err == nil || !strings.Contains(err.Error(), "try again then") {
		t.Errorf("expected the advice to wait, found %v", err)
	}
}

func TestNothingIsDeletedWhileItIsUnknownWhetherATableGoesToo(t *testing.T) {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "years"))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	t.Setenv("THERMOCLINE_BOOTSTRAP_SERVER", cluster.ListenAddrs()[0])
	mustCLI(t, "one", "produce", "years")

	cluster.ControlKey(int16(kmsg.DescribeConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		resource := kmsg.DescribeConfigsResponseResource{ResourceName: "years", ErrorCode: kerr.UnknownServerError.Code}
		return &kmsg.DescribeConfigsResponse{Version: req.GetVersion(), Resources: []kmsg.DescribeConfigsResponseResource{resource}}, nil, true
	})

	expectError(t, "topic empty years", "reading its settings")
	expectError(t, "topic delete years", "nothing was deleted")
	expectPrinted(t, "consume years -e", "one")
}

func TestAnExportNamesTheOtherTablesOfItsName(t *testing.T) {
	all := tables.Bucket{Store: memory.New(memory.Options{}), Cluster: "c"}

	var prefix string
	for id := range byte(2) {
		prefix = all.Prefix(&metadata.Topic{Name: "t", ID: metadata.TopicID{id}})
		if err := all.Store.Put(t.Context(), prefix+"metadata/v1.metadata.json", strings.NewReader(""), object.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}

	var said strings.Builder
	exported := &tables.Version{Table: &iceberg.Table{Location: "s3://b/" + strings.TrimSuffix(prefix, "/")}}
	err := warnOfNamesakes(t.Context(), all, "t", exported, &said)
	if err != nil || strings.Count(said.String(), "warning") != 1 || !strings.Contains(said.String(), "t/"+strings.Repeat("0", 32)) {
		t.Errorf("expected the first table alone, found %v and %s", err, &said)
	}
}
