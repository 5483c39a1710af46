package ingest

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/mirrored"
	"thermocline/metadata/settings"
)

func TestStateIsNoTopicConfig(t *testing.T) {
	cluster := newFakeCluster(1)
	cluster.version = mirrored.StateVersion
	s := startServer(t, cluster, nil)
	create(t, s, "t", 1, map[string]*string{settings.MirrorOf: new("elsewhere"), settings.EpochBase: new("1000"), "retention.ms": new("-1")})
	w := dial(t, s.addr)
	if code := alterIncrementally(w, ofTopic, "t", false, change{settings.Roll, opSet, "17"}, change{"thermocline.ack.from", opSet, "memory"}); code != 0 {
		t.Fatalf("a roll: error %d", code)
	}
	stored := topicOf(t, s, "t").Config
	described, _ := describe(w, ofTopic, "t")
	all := kmsg.AlterConfigsRequestResource{ResourceType: ofTopic, ResourceName: "t"}
	for name, c := range described {
		if strings.HasPrefix(name, "thermocline.") && !c.ReadOnly || isState(name) && c.Source != kmsg.ConfigSourceDefaultConfig {
			t.Errorf("tools would copy %s: %+v", name, c)
		}
		all.Configs = append(all.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: c.Value})
	}
	for _, configs := range [][]kmsg.AlterConfigsRequestResourceConfig{all.Configs, nil} {
		all.Configs = configs
		r := ask[*kmsg.AlterConfigsResponse](w, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{all}}).Resources[0]
		for _, name := range []string{settings.MirrorOf, settings.EpochBase, settings.Roll} {
			if now := topicOf(t, s, "t").Config[name]; r.ErrorCode != 0 || now != stored[name] {
				t.Errorf("%d configs written back: error %d, and %s is %q, not %q", len(configs), r.ErrorCode, name, now, stored[name])
			}
		}
	}
	if named, _ := describe(w, ofTopic, "t", settings.MirrorOf); *named[settings.MirrorOf].Value != "elsewhere" {
		t.Errorf("asked for by name: %+v", named)
	}
	if code := alterIncrementally(w, ofTopic, "t", false, change{settings.EpochBase, opDelete, nil}); code != kerr.InvalidConfig.Code {
		t.Errorf("deleting the epoch base: error %d", code)
	}
	if code := alterIncrementally(w, ofTopic, "t", false, change{settings.MirrorOf, opDelete, nil}); code != 0 || topicOf(t, s, "t").Mirrored() {
		t.Errorf("the cut-over: error %d, %v", code, topicOf(t, s, "t").Config)
	}

	// The mirror command of any release tells by the epoch base which topics it has cut over.
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.addr), kgo.ClientID("thermocline-cli"))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	req := kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: ofTopic, ResourceName: "t"}}}
	resp, err := req.RequestWith(testContext(t), cl)
	if err != nil {
		t.Fatal(err)
	}
	own := map[string]string{}
	for _, c := range resp.Resources[0].Configs {
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig {
			own[c.Name] = *c.Value
		}
	}
	if !maps.Equal(own, map[string]string{settings.EpochBase: "1000"}) {
		t.Errorf("our own command sees %v", own)
	}
}

func TestANewTopicInheritsNoDeletions(t *testing.T) {
	s := startServer(t, newFakeCluster(1), nil)
	create(t, s, "t", 1, map[string]*string{settings.TableDeleted: new("0;0:60")})

	if found := settings.DeletionsOf(topicOf(t, s, "t").Config); len(found.Before) > 0 {
		t.Errorf("expected no deletions, found %v", found)
	}
}

func TestWhatKafkaTakesIsTakenWithOneWarning(t *testing.T) {
	var log bytes.Buffer
	s := startServer(t, newFakeCluster(1), func(c *Config) {
		c.Logger, c.File = slog.New(slog.NewTextHandler(&log, nil)), map[string]string{"num.io.threads": "16", "log.preallocate": "false", "ack.policy": "strict"}
	})
	ignored := map[string]*string{
		"local.retention.ms": new("3600000"), "local.retention.bytes": new("1073741824"), "unclean.leader.election.enable": new("true"),
		"max.message.bytes": new("2147483647"), "remote.log.copy.disable": new("true"),
	}
	config := maps.Clone(ignored)
	config["min.insync.replicas"], config["retention.bytes"], config["flush.ms"] = new("7"), new("-9"), new("9223372036854775807")
	for i := range 3 {
		create(t, s, fmt.Sprint("t", i), 1, config)
	}
	if found := topicOf(t, s, "t0").Config["retention.bytes"]; found != "-1" {
		t.Errorf("retention.bytes=-9 is stored as %s, which older brokers replace by their default", found)
	}
	ignored["num.io.threads"] = nil
	w := dial(t, s.addr)
	for name, want := range map[string]int16{
		"num.replica.fetchers": 0, "made.up": 0,
		"ack.policy": kerr.InvalidRequest.Code, "ssl.cipher.suites": kerr.InvalidRequest.Code, "principal.builder.class": kerr.InvalidRequest.Code,
		"listener.name.ssl.plain.sasl.jaas.config": kerr.InvalidRequest.Code, "create.topic.policy.class.name": kerr.InvalidRequest.Code,
	} {
		if code := alterIncrementally(w, ofBroker, "1", false, change{name, opSet, "4"}); code != want {
			t.Errorf("%s: expected error %d, found %d", name, want, code)
		}
		if want == 0 {
			ignored[name] = nil
		}
	}
	for name := range ignored {
		if n := strings.Count(log.String(), "setting="+name+" "); n != 1 {
			t.Errorf("%d warnings of %s", n, name)
		}
	}
	if n := strings.Count(log.String(), "setting="); n != len(ignored) {
		t.Errorf("expected %d warnings, found:\n%s", len(ignored), &log)
	}
}

func TestMinInsyncThatQuorumAcksWouldNotKeepIsRefused(t *testing.T) {
	s := startServer(t, newFakeCluster(1), func(c *Config) { c.ShardReplicas, c.File = 3, map[string]string{"ack.policy": "quorum"} })
	create(t, s, "t", 1, nil)
	if code := alterIncrementally(dial(t, s.addr), ofTopic, "t", false, change{"min.insync.replicas", opSet, "3"}); code != kerr.InvalidConfig.Code {
		t.Errorf("error %d", code)
	}
}
