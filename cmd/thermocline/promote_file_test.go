package main

import (
	"os"
	"path/filepath"
	"testing"

	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

func TestPromoteWarnsOfAnIDThatBothSitesHave(t *testing.T) {
	old := []*metadata.Broker{{ID: 1, KafkaHost: "a1.test", KafkaPort: 9092}, {ID: 2, KafkaHost: "a2.test", KafkaPort: 9092}}

	for settings, expected := range map[string]bool{
		"node.id: 2\nadvertised.listeners: PLAINTEXT://b2.test:9092":   true,
		"node.id: 2\nadvertised.listeners: PLAINTEXT://a2.test:9092":   false,
		"node.id: 102\nadvertised.listeners: PLAINTEXT://b2.test:9092": false,
	} {
		var p promoting
		p.file = filepath.Join(t.TempDir(), "broker.yaml")
		if err := os.WriteFile(p.file, []byte(settings+"\nstore.url: file:///copy\n"), 0o600); err != nil {
			t.Fatal(err)
		}

		warned := false
		p.warnOfFile(&restore.Plan{Cut: &format.Cut{}, Brokers: old}, func(string, ...any) { warned = true })
		if warned != expected {
			t.Errorf("%q: expected a warning: %v, found %v", settings, expected, warned)
		}
	}
}
