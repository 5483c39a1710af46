//go:build kafkatools

package kafkatools

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/kafka"
)

// mirrorMakerSettings make MirrorMaker 2 copy both ways, and act within seconds. Its tasks outlast
// the loss of a broker: one that starts again repeats records, and forgets how to translate older offsets.
const mirrorMakerSettings = `clusters=ours,kafka
ours->kafka.enabled=true
kafka->ours.enabled=true
topics=orders
groups=lagging
sync.group.offsets.enabled=true
offset.lag.max=0
emit.heartbeats.enabled=false
sync.topic.acls.enabled=false
emit.checkpoints.interval.seconds=1
sync.group.offsets.interval.seconds=1
refresh.groups.interval.seconds=1
offset.flush.interval.ms=500
replication.factor=1
checkpoints.topic.replication.factor=1
heartbeats.topic.replication.factor=1
offset-syncs.topic.replication.factor=1
offset.storage.replication.factor=1
status.storage.replication.factor=1
config.storage.replication.factor=1
offset.storage.partitions=1
status.storage.partitions=1
scheduled.rebalance.max.delay.ms=0
plugin.discovery=service_load
session.timeout.ms=40000
worker.sync.timeout.ms=40000
`

// site is one of the two clusters. Each has a topic orders, which is copied to the other.
type site struct {
	name      string
	bootstrap []string
	cl        *kgo.Client
	adm       *kadm.Client
	configs   map[string]*string
}

// startKafka starts one small broker of Apache Kafka, and returns the folder of its jars too.
func (a *app) startKafka() (*kafka.Cluster, string) {
	libs, err := kafka.Jars(a.ctx, a.cache())
	must(a.T, err)
	k, err := kafka.Start(a.ctx, kafka.Options{Libs: libs, Dir: a.dir, Nodes: 1, Heap: "300m", Quick: true, Settings: map[string]string{
		"offsets.topic.num.partitions": "1", "log.cleaner.dedupe.buffer.size": "4194304",
	}})
	must(a.T, err)
	a.Cleanup(func() { must(a.T, k.Close()) })
	return k, libs
}

// mirrorMaker copies a topic to Apache Kafka and one from it, while a broker is killed. A group that
// lags then fails over, each way, by what a restarted MirrorMaker still finds in its compacted topics.
func mirrorMaker(a *app) {
	const lagsAt, records = 300, 1500
	k, libs := a.startKafka()
	sites := []*site{
		{name: "ours", bootstrap: a.c.Bootstrap(), configs: map[string]*string{"retention.ms": new("-1"), "thermocline.ack.from": new("disk")}},
		{name: "kafka", bootstrap: k.Bootstrap(), configs: map[string]*string{"retention.ms": new("-1"), "max.message.bytes": new("2147483647"), "local.retention.ms": new("3600000")}},
	}
	settings := mirrorMakerSettings
	for _, s := range sites {
		s.cl = a.client(s.bootstrap)
		s.adm = kadm.NewClient(s.cl)
		_, err := s.adm.CreateTopic(a.ctx, 1, -1, s.configs, "orders")
		must(a.T, err)
		a.send(s.cl, "orders", 0, lagsAt/2)
		settings += s.name + ".bootstrap.servers=" + strings.Join(s.bootstrap, ",") + "\n"
	}
	a.roll("orders")
	file := filepath.Join(a.dir, "mm2.properties")
	must(a.T, os.WriteFile(file, []byte(settings), 0o644))
	start := func() *program {
		return java(a.T, libs, filepath.Join(a.dir, "mm2.log"), "-Xmx400m", "org.apache.kafka.connect.mirror.MirrorMaker", file)
	}
	bothWays := func(do func(from, to *site)) { do(sites[0], sites[1]); do(sites[1], sites[0]) }

	running := start()
	bothWays(func(from, to *site) { a.copied(from, to, 0, lagsAt/2) })
	bothWays(func(from, _ *site) { a.awaitOffsetSync(from) })
	bothWays(func(from, _ *site) { a.send(from.cl, "orders", lagsAt/2, records/2) })
	restart := a.killLeader("kafka.orders")
	bothWays(func(from, _ *site) { a.send(from.cl, "orders", records/2, records) })
	restart()
	bothWays(func(from, to *site) { a.copied(from, to, 0, records) })
	bothWays(a.sameConfigs)
	running.end(syscall.SIGTERM)

	a.roll("mm2-offset-syncs.kafka.internal")
	bothWays(func(from, _ *site) {
		var at kadm.Offsets
		at.AddOffset("orders", 0, lagsAt, -1)
		a.until("the group has committed", func() error { return from.adm.CommitAllOffsets(a.ctx, "lagging", at) })
	})
	start()
	bothWays(func(from, to *site) {
		resumes := a.translated(from, to)
		if first := a.copied(from, to, resumes, records); first == 0 || first > lagsAt {
			a.Errorf("the group stood at record %d in %s, and goes on with record %d in %s", lagsAt, from.name, first, to.name)
		}
	})
}

// copied reads a copy from an offset on until the record end-1, and returns the first one's number. MirrorMaker
// may repeat records, and leaves none out.
func (a *app) copied(from, to *site, offset int64, end int) (first int) {
	a.Helper()
	topic := from.name + ".orders"
	cl := a.client(to.bootstrap, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().At(offset)}}))
	defer cl.Close()
	next := -1
	if offset == 0 {
		next = 0
	}
	for next < end {
		fetches := cl.PollFetches(a.ctx)
		if a.ctx.Err() != nil {
			a.Fatalf("%s in %s lacks record %d", topic, to.name, next)
		}
		for r := range fetches.RecordsAll() {
			n, err := strconv.Atoi(string(r.Value))
			if next < 0 {
				first, next = n, n
			}
			if err != nil || n > next {
				a.Fatalf("%s in %s: expected record %d at offset %d, found %q", topic, to.name, next, r.Offset, r.Value)
			}
			next = max(next, n+1)
		}
	}
	return first
}

// awaitOffsetSync waits until MirrorMaker has noted a pair of offsets. Without one below a group's,
// it cannot translate that, on Kafka either.
func (a *app) awaitOffsetSync(from *site) {
	topic := "mm2-offset-syncs." + map[string]string{"ours": "kafka", "kafka": "ours"}[from.name] + ".internal"
	a.until(topic+" has a record", func() error {
		ends, err := from.adm.ListEndOffsets(a.ctx, topic)
		if end, _ := ends.Lookup(topic, 0); err == nil && end.Offset <= 0 {
			err = errors.New("it is empty")
		}
		return err
	})
}

// sameConfigs checks that a copy has the configs of its topic that are Kafka's.
func (a *app) sameConfigs(from, to *site) {
	a.until("the copy in "+to.name+" has its configs", func() error {
		described, err := to.adm.DescribeTopicConfigs(a.ctx, from.name+".orders")
		if err != nil || described[0].Err != nil {
			return fmt.Errorf("%v, %+v", err, described)
		}
		for _, c := range described[0].Configs {
			if want := from.configs[c.Key]; want != nil && *want != c.MaybeValue() {
				a.Fatalf("%s is %s in %s, and %s in the copy", c.Key, *want, from.name, c.MaybeValue())
			}
		}
		return nil
	})
}

// translated waits for the offset that MirrorMaker gives the group in the other cluster.
func (a *app) translated(from, to *site) (offset int64) {
	a.until("the group has an offset in "+to.name, func() error {
		offsets, err := to.adm.FetchOffsets(a.ctx, "lagging")
		o, _ := offsets.Lookup(from.name+".orders", 0)
		if offset = o.At; err == nil && offset <= 0 {
			err = fmt.Errorf("it has %v", offsets)
		}
		return err
	})
	return offset
}
