package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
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
		if said := warningsOfFile(t, settings, old); strings.Contains(said, "both sites have") != expected {
			t.Errorf("%q: expected a warning: %v, found %q", settings, expected, said)
		}
	}
}

func TestPromoteWarnsOfAFileWithWhichNoBrokerStarts(t *testing.T) {
	const whole = "node.id: 102\ndata.dir: /data\netcd.endpoints: 127.0.0.1:2379"

	if said := warningsOfFile(t, whole, nil); said != "" {
		t.Errorf("expected no warning, found %q", said)
	}
	if said := warningsOfFile(t, whole+"\nlog.retention.hours: many", nil); !strings.Contains(said, "log.retention.hours") {
		t.Errorf("expected a warning that names the setting, found %q", said)
	}
}

// The running site would be closed for good before anybody learns that this one cannot start.
func TestAPlannedPromotionRefusesAMisspeltSettingFirst(t *testing.T) {
	var p promoting
	p.file = filepath.Join(t.TempDir(), "broker.yaml")
	if err := os.WriteFile(p.file, []byte("log.retention.huors: 1\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	if err := p.runPlanned(nil, nil); err == nil || !strings.Contains(err.Error(), "log.retention.huors") {
		t.Errorf("expected a refusal that names the setting, found %v", err)
	}
}

func warningsOfFile(t *testing.T, settings string, old []*metadata.Broker) (said string) {
	var p promoting
	p.file = filepath.Join(t.TempDir(), "broker.yaml")
	if err := os.WriteFile(p.file, []byte(settings+"\nstore.url: file:///copy\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	p.warnOfFile(&restore.Plan{Cut: &format.Cut{}, Brokers: old}, func(format string, args ...any) { said += fmt.Sprintf(format, args...) })
	return said
}
