package main

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestAnExportThatEndsAtAnOpenTransactionSaysSo(t *testing.T) {
	b := fakeCluster(t)
	warnings := func(flags string) string {
		var said strings.Builder
		cmd := root()
		cmd.SetOut(&strings.Builder{})
		cmd.SetErr(&said)
		cmd.SetArgs(strings.Fields("consume seeded --until-end --quiet -b " + b + " " + flags))
		if err := cmd.ExecuteContext(t.Context()); err != nil {
			t.Fatal(err)
		}
		return said.String()
	}

	producer, err := kgo.NewClient(kgo.SeedBrokers(b), kgo.TransactionalID("open"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()

	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "seeded", Value: []byte("open")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	mustCLI(t, numbers(1, 4), "produce", "seeded", "-q", "--partition", "0", "-b", b)

	if said := warnings("--isolation read-committed"); !strings.Contains(said, "open transaction in 1 partition, 5 offsets before the end") {
		t.Errorf("expected a warning, found %q", said)
	}
	for flags, offsets := range map[string]string{"--to end": "5", "--to offset:3": "3", "--group g": "5"} {
		if said := warnings("--isolation read-committed " + flags); !strings.Contains(said, offsets+" offsets before the end") {
			t.Errorf("%s: expected a warning of %s offsets, found %q", flags, offsets, said)
		}
	}
	if said := warnings("--isolation read-committed --partition 1") + warnings("--isolation read-committed --to offset:0") + warnings(""); said != "" {
		t.Errorf("expected no warning where nothing is left out, found %q", said)
	}

	if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "seeded", Partition: 2, Value: []byte("open")}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	if said := warnings("--isolation read-committed"); !strings.Contains(said, "open transaction in 2 partitions, 6 offsets before the end") {
		t.Errorf("expected the sum over both partitions, found %q", said)
	}

	if err := producer.EndTransaction(t.Context(), kgo.TryAbort); err != nil {
		t.Fatal(err)
	}
	if said := warnings("--isolation read-committed"); said != "" {
		t.Errorf("expected no warning after the abort, found %q", said)
	}
}
