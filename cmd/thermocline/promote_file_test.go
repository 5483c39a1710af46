package main

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"

	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/metadata/settings"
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
// Once that has happened, a refusal would leave no site that takes writes.
func TestAMisspeltSettingStopsAPlannedPromotionUnlessItIsDecided(t *testing.T) {
	site, copied := startSiteWithARecord(t), "file://"+t.TempDir()
	defer site.stop(t)
	mustCLI(t, "", "store", "copy", "--from", site.bucket, "--to", copied)

	file := filepath.Join(t.TempDir(), "broker.yaml")
	if err := os.WriteFile(file, []byte("log.retention.huors: 1\nstore.url: "+copied), 0o600); err != nil {
		t.Fatal(err)
	}
	promote := []string{"promote", "--planned", "--old-store", site.bucket}

	for _, test := range []struct {
		killedAt, says string
		passes         bool
	}{
		{"trying the copy's store", "Nothing was changed", false},
		{"asked to refuse writes", "promote --cancel", false},
		{"the new snapshots are in the bucket", "The copy is promoted", true},
	} {
		var killed sync.WaitGroup
		killed.Go(func() {
			err := executeSaying(t.Context(), interruptAt{test.killedAt, runtime.Goexit}, append(promote, "--store", copied)...)
			t.Errorf("expected a run that gets to %q, found its end with %v", test.killedAt, err)
		})
		killed.Wait()

		var said strings.Builder
		err := executeSaying(t.Context(), &said, append(promote, "--config", file)...)
		found := fmt.Sprint(&said, err)
		if (err == nil) != test.passes || !strings.Contains(found, "log.retention.huors") || !strings.Contains(found, test.says) {
			t.Errorf("after a run that got to %q: expected the setting's name and %q, found %s", test.killedAt, test.says, found)
		}
	}
}

func warningsOfFile(t *testing.T, lines string, old []*metadata.Broker) (said string) {
	var p promoting
	p.file = filepath.Join(t.TempDir(), "broker.yaml")
	if err := os.WriteFile(p.file, []byte(lines+"\nstore.url: file:///copy\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	p.warnOfFile(&restore.Plan{Cut: &format.Cut{}, Brokers: old}, func(format string, args ...any) { said += fmt.Sprintf(format, args...) })
	return said
}

func TestPromoteNamesTheTablesThatKeepSnapshotsForLong(t *testing.T) {
	topics := []*metadata.Topic{
		{Name: "usual", Config: map[string]string{settings.TableValues: "text"}},
		{Name: "long", Config: map[string]string{settings.TableValues: "text", settings.TableSnapshots: "86400000"}},
		{Name: "off", Config: map[string]string{settings.TableSnapshots: "86400000"}},
	}

	var said string
	say := func(format string, args ...any) { said += fmt.Sprintf(format, args...) }
	if warnOfSnapshots(topics[:1], say); said != "" {
		t.Errorf("expected no warning, found %q", said)
	}
	if warnOfSnapshots(topics, say); !strings.HasSuffix(said, "them: long") {
		t.Errorf("expected one table to be named, found %q", said)
	}
}
