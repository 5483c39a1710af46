package faults_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"thermocline/ingest/mirrored"
	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
	"thermocline/wal/batch"
)

// migration is a source with all that makes a log hard to copy, and its target.
type migration struct {
	t              *testing.T
	ctx            context.Context
	from, to       []string
	source, target *kadm.Client
}

func newMigration(t *testing.T, ctx context.Context, from, to []string) *migration {
	m := &migration{t: t, ctx: ctx, from: from, to: to}
	m.source, m.target = kadm.NewClient(m.client(from)), kadm.NewClient(m.client(to))
	return m
}

func (m *migration) client(at []string, opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(at...), kgo.MetadataMinAge(50*time.Millisecond), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1))...)
	must(m.t, err)
	m.t.Cleanup(cl.Close)
	return cl
}

func (m *migration) mirror(ctx context.Context, args ...string) (string, error) {
	return faults.CLI(ctx, binary, append([]string{"mirror", "--from", strings.Join(m.from, ","), "-b", strings.Join(m.to, ",")}, args...)...)
}

func (m *migration) mustMirror(args ...string) {
	m.t.Helper()
	out, err := m.mirror(m.ctx, args...)
	must(m.t, err)
	m.t.Logf("mirror %v:\n%s", args, out)
}

// fails waits until the command fails, and says each of these.
func (m *migration) fails(flag string, says ...string) {
	m.t.Helper()
	must(m.t, faults.Until(m.ctx, "mirror "+flag+" fails", func() error {
		out, err := m.mirror(m.ctx, flag)
		if err == nil || slices.ContainsFunc(says, func(s string) bool { return !strings.Contains(out, s) }) {
			return fmt.Errorf("expected %q, found: %s", says, out)
		}
		return nil
	}))
}

func (m *migration) create(topic string, partitions int32, config ...string) {
	values := map[string]*string{}
	for _, c := range config {
		name, value, _ := strings.Cut(c, "=")
		values[name] = &value
	}
	_, err := m.source.CreateTopic(m.ctx, partitions, -1, values, topic)
	must(m.t, err)
}

func (m *migration) send(cl *kgo.Client, topic string, n int) error {
	records := make([]*kgo.Record, n)
	for i := range records {
		records[i] = &kgo.Record{Topic: topic, Key: fmt.Append(nil, i), Value: fmt.Append(nil, time.Now()), Headers: []kgo.RecordHeader{{Key: "h"}}}
	}
	return cl.ProduceSync(m.ctx, records...).FirstErr()
}

// fill leaves a transaction open, and returns its producer.
func (m *migration) fill() *kgo.Client {
	m.create("orders", 1, "retention.ms=-1", "min.insync.replicas=1")
	m.create("trimmed", 1, "message.timestamp.type=LogAppendTime")
	m.create("emptied", 1)
	for _, codec := range []kgo.CompressionCodec{kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()} {
		cl := m.client(m.from, kgo.ProducerBatchCompression(codec))
		must(m.t, errors.Join(m.send(cl, "orders", 50), m.send(cl, "trimmed", 50), m.send(cl, "emptied", 50)))
	}
	var starts kadm.Offsets
	starts.AddOffset("trimmed", 0, 77, -1) // inside a batch
	starts.AddOffset("emptied", 0, 200, -1)
	deleted, err := m.source.DeleteRecords(m.ctx, starts)
	must(m.t, errors.Join(err, deleted.Error()))
	long := m.client(m.from, kgo.TransactionalID("long"), kgo.TransactionTimeout(10*time.Minute))
	short := m.client(m.from, kgo.TransactionalID("short"))
	must(m.t, long.BeginTransaction())
	for i := range 4 {
		must(m.t, errors.Join(m.send(long, "orders", 3), short.BeginTransaction(), m.send(short, "orders", 5), short.EndTransaction(m.ctx, i%2 == 0)))
	}
	return long
}

// committed is what a consumer of committed records gets of a topic with one partition.
func (m *migration) committed(at []string, topic string, end int64) (log []string) {
	cl := m.client(at, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	defer cl.Close()
	for next := int64(0); next < end; {
		fetches := cl.PollFetches(m.ctx)
		must(m.t, fetches.Err())
		for r := range fetches.RecordsAll() {
			if next = r.Offset + 1; next <= end {
				log = append(log, fmt.Sprint(r.Offset, r.LeaderEpoch, r.ProducerID, r.Timestamp, r.Attrs, r.Key, r.Value, r.Headers))
			}
		}
	}
	return log
}

// same compares by a consumer's eyes, not by the mirror's own.
func (m *migration) same(topics ...string) {
	m.t.Helper()
	ends, err := m.source.ListEndOffsets(m.ctx, topics...)
	must(m.t, errors.Join(err, ends.Error()))
	for _, topic := range topics {
		end := ends[topic][0].Offset
		if theirs, ours := m.committed(m.from, topic, end), m.committed(m.to, topic, end); len(theirs) == 0 || !slices.Equal(theirs, ours) {
			m.t.Fatalf("%s: %d records in the source, %d or other ones in the target", topic, len(theirs), len(ours))
		}
	}
}

func (m *migration) roll(topics ...string) {
	for _, topic := range topics {
		_, err := faults.CLI(m.ctx, binary, "topic", "roll", topic, "--wait", "-b", strings.Join(m.to, ","))
		must(m.t, err)
	}
}

// reassign moves a topic's first partition to brokers, and waits until the first of them leads it.
func reassign(t *testing.T, ctx context.Context, adm *kadm.Client, topic string, to ...int32) {
	must(t, faults.Until(ctx, "the move is asked for", func() error {
		answers, err := adm.AlterPartitionAssignments(ctx, kadm.AlterPartitionAssignmentsReq{topic: {0: to}})
		return errors.Join(err, answers.Error())
	}))
	must(t, faults.Until(ctx, "the partition has moved", func() error {
		topics, err := adm.ListTopics(ctx, topic)
		if at := topics[topic].Partitions[0].Leader; err == nil && at != to[0] {
			return fmt.Errorf("broker %d leads it", at)
		}
		return err
	}))
}

func (m *migration) commit(in *kadm.Client, group string, at int64) {
	m.commitIn(in, group, "orders", at)
}

func (m *migration) commitIn(in *kadm.Client, group, topic string, at int64) {
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, at, -1)
	must(m.t, in.CommitAllOffsets(m.ctx, group, offsets))
}

// writesOn checks that producers go on where the source has ended.
func (m *migration) writesOn() {
	r, err := m.client(m.to).ProduceSync(m.ctx, &kgo.Record{Topic: "emptied"}).First()
	if err != nil || r.Offset != 200 {
		m.t.Fatalf("the first record after the cut-over: expected offset 200, found %d, %v", r.Offset, err)
	}
	for _, id := range []string{"long", "short"} {
		cl := m.client(m.to, kgo.TransactionalID(id))
		must(m.t, errors.Join(cl.BeginTransaction(), m.send(cl, "orders", 1), cl.EndTransaction(m.ctx, kgo.TryCommit)))
	}
}

// TestMovingIn has another Thermocline as the source, which gives out the same producer
// ids as the target. TestMovingInFromKafka has Apache Kafka, load and failures.
func TestMovingIn(t *testing.T) {
	t.Parallel()
	single := func(o *processes.Options) { o.Brokers = 1 }
	alone := map[string]string{"cluster.brokers": "1", "shard.replicas": "1"}
	from, _ := cluster(t, alone, single)
	to, ctx := cluster(t, map[string]string{"cluster.brokers": "2", "shard.replicas": "1"}, func(o *processes.Options) { o.Brokers = 2 })
	m := newMigration(t, ctx, from.Bootstrap(), to.Bootstrap())
	open := m.fill()
	m.create("zeros", 1) // one fetch of it decompresses to more than a request may
	packer, zeros := m.client(m.from, kgo.ProducerBatchCompression(kgo.ZstdCompression())), make([]byte, 990_000)
	for range 300 {
		packer.Produce(ctx, &kgo.Record{Topic: "zeros", Value: zeros}, nil)
	}
	must(t, packer.Flush(ctx))
	m.commit(m.source, "stays", 10)
	m.commit(m.source, "moved", 10)
	m.mustMirror("--once")
	if err := m.send(m.client(m.to), "orders", 1); !errors.Is(err, kerr.PolicyViolation) {
		t.Fatalf("a producer before the cut-over: %v", err)
	}
	topics, err := m.target.ListTopics(ctx, "orders")
	must(t, errors.Join(err, topics.Error()))
	reassign(t, ctx, m.target, "orders", 3-topics["orders"].Partitions[0].Leader) // to the other broker
	stable, err := m.target.ListCommittedOffsets(ctx, "orders")
	if at := stable["orders"][0].Offset; err != nil || at != 200 {
		t.Fatalf("expected the open transaction to hold consumers at 200, found %d, %v", at, err)
	}
	m.roll("orders")

	must(t, open.EndTransaction(ctx, kgo.TryAbort))
	m.commit(m.source, "stays", 20)
	m.commit(m.target, "moved", 30)
	_, err = m.source.UpdatePartitions(ctx, 2, "trimmed")
	must(t, err)
	m.fails("--verify", "of orders/0", `group "stays"`, "1 partition of trimmed")
	m.mustMirror("--once")
	m.mustMirror("--verify")
	m.same("orders", "trimmed")

	_, err = m.target.CreateTopic(ctx, 1, -1, nil, "taken")
	must(t, err)
	m.create("taken", 1)
	m.fails("--cut-over", "taken", "not a mirror")
	m.mustMirror("--cut-over", "--quiet-for=0", "--exclude=taken")
	for group, expected := range map[string]int64{"stays": 20, "moved": 30} {
		if found, err := m.target.FetchOffsets(ctx, group); err != nil || found["orders"][0].At != expected {
			t.Errorf("group %s: expected offset %d, found %v, %v", group, expected, found, err)
		}
	}
	m.writesOn()
	_, err = m.target.AlterTopicConfigsState(ctx, nil, "orders") // epochs must not fall with its config
	must(t, err)
	m.roll("orders", "trimmed")
	m.same("orders", "trimmed")
}

// TestForcedCutOver loses the source with a transaction open. Its job begins again in the target, with the same producer id.
func TestForcedCutOver(t *testing.T) {
	t.Parallel()
	single := func(o *processes.Options) { o.Brokers = 1 }
	alone := map[string]string{"cluster.brokers": "1", "shard.replicas": "1", "shards.per.broker": "1"}
	from, _ := cluster(t, alone, single)
	to, ctx := cluster(t, alone, single)
	m := newMigration(t, ctx, from.Bootstrap(), to.Bootstrap())
	m.create("paid", 1)

	lost := m.client(m.from, kgo.TransactionalID("job"), kgo.TransactionTimeout(10*time.Minute))
	must(t, errors.Join(lost.BeginTransaction(), m.send(lost, "paid", 3)))
	former, _, err := lost.ProducerID(ctx)
	must(t, err)
	m.mustMirror("--once")
	must(t, from.Brokers[0].Kill())
	m.mustMirror("--cut-over", "--force")

	job := m.client(m.to, kgo.TransactionalID("job"))
	must(t, errors.Join(job.BeginTransaction(), m.send(job, "paid", 2), job.EndTransaction(ctx, kgo.TryCommit)))
	if id, _, err := job.ProducerID(ctx); err != nil || id != former {
		t.Fatalf("expected the producer id %d again, found %d, %v", former, id, err)
	}

	// Three aborted records and their marker come first.
	const firstCommitted = 4
	fetches := m.client(m.to, kgo.ConsumeTopics("paid"), kgo.FetchIsolationLevel(kgo.ReadCommitted())).PollFetches(ctx)
	must(t, fetches.Err())
	if records := fetches.Records(); len(records) != 2 || records[0].Offset != firstCommitted {
		t.Errorf("expected the two committed records from offset %d on, found %v", firstCommitted, records)
	}
}

// TestMirrorsDoor knocks with what no mirror sends, and as who is no administrator.
// What covers gaps comes in by it, and does not go out to consumers.
func TestMirrorsDoor(t *testing.T) {
	t.Parallel()
	c, ctx := cluster(t, map[string]string{"cluster.brokers": "1", "shard.replicas": "1", "super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"},
		func(o *processes.Options) { o.Brokers = 1 })
	m := newMigration(t, ctx, c.Bootstrap(), c.Bootstrap())
	m.create("mirror", 1, "thermocline.mirror=elsewhere", "thermocline.epoch.base=100")
	m.create("plain", 1)
	byName := kversion.Stable()
	byName.SetMaxKeyVersion(kmsg.Produce.Int16(), 11)
	cl := m.client(m.to, kgo.MaxVersions(byName))
	knock := func(what, topic string, expected error, records ...batch.Batch) {
		t.Helper()
		must(t, faults.Until(ctx, what, func() error {
			req := kmsg.NewPtrProduceRequest()
			req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: slices.Concat(records...)}}}}
			mirrored.Mark(req)
			resp, err := req.RequestWith(ctx, cl.SeedBrokers()[0])
			must(t, err)
			if err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode); errors.Is(err, expected) {
				return nil
			} else if !kerr.IsRetriable(err) {
				t.Fatalf("%s: expected %v, found %v", what, expected, err)
			}
			return err
		}))
	}
	most := make([]batch.Batch, mirrored.MaxBatches+1)
	for i := range most {
		most[i] = batch.Gap(int64(i), int64(i)+1, 3)
	}
	next, damaged := most[mirrored.MaxBatches], batch.Gap(0, 1, 0)
	damaged[30] ^= 1
	knock("an ordinary topic", "plain", kerr.PolicyViolation, most[0])
	knock("no batch", "mirror", kerr.CorruptMessage)
	knock("a damaged one", "mirror", kerr.CorruptMessage, most[0], damaged)
	knock("a negative offset", "mirror", kerr.InvalidRequest, batch.Gap(-5, 1, 0))
	knock("an epoch of the target", "mirror", kerr.InvalidRequest, batch.Gap(0, 1, 100), most[1], most[2])
	knock("too many", "mirror", kerr.MessageTooLarge, most...)
	knock("as many as may be", "mirror", nil, most[:mirrored.MaxBatches]...)
	knock("one of them again", "mirror", kerr.NotLeaderForPartition, most[7])

	m.create("gaps", 1, "thermocline.mirror=elsewhere", "thermocline.epoch.base=100")
	record := func(offset int64, epoch int32) batch.Batch {
		return batch.NewBuilder(batch.BuilderOptions{BaseOffset: offset, LeaderEpoch: epoch}).Add(1, nil, []byte("v")).Build()
	}
	a, b, end := record(10, 2), record(30, 2), batch.Gap(31, 40, 2)
	knock("a compacted log", "gaps", nil, batch.Gap(0, 10, 0), a, batch.Gap(11, 20, 2), batch.Gap(20, 30, 2), b, end)
	for _, place := range []string{"tail", "store"} {
		for _, f := range []struct {
			offset   int64
			bytes    int32
			expected []byte
		}{{0, 1, a}, {10, 999, slices.Concat(a, b, end)}, {11, 1, b}, {25, 100, b}, {31, 1, end}} {
			if found, _, err := faults.Fetch(ctx, cl, "gaps", 0, f.offset, f.bytes, 20*time.Second); err != nil || !slices.Equal(found, f.expected) {
				t.Errorf("%d bytes from offset %d of the %s: expected %x, found %x, %v", f.bytes, f.offset, place, f.expected, found, err)
			}
		}
		m.roll("gaps")
	}

	_, err := m.target.CreateACLs(ctx, kadm.NewACLs().Clusters().ResourcePatternType(kadm.ACLPatternLiteral).
		Allow("User:ANONYMOUS").AllowHosts("*").Operations(kadm.OpDescribe, kadm.OpIdempotentWrite, kadm.OpCreate))
	must(t, err)
	knock("no administrator", "mirror", kerr.ClusterAuthorizationFailed, next)
}
