//go:build soak

package faults_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/observe"
	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
)

// TestTransactionsAfterALoss: the survivor's coordinators have missed epochs that a partition gets
// back from the store, and whole transactional ids; other transactions are open in its log. After
// `shard recover --accept-loss` every id works, and nothing holds a consumer up.
func TestTransactionsAfterALoss(t *testing.T) {
	t.Run("the store has later records", func(t *testing.T) { transactionsAfterALoss(t, smallSegments, awaitSegments) })
	t.Run("and later snapshots", func(t *testing.T) { transactionsAfterALoss(t, nil, rollBusy) })
}

func awaitSegments(t *testing.T, ctx context.Context, c *processes.Cluster) {
	for i := range 2 {
		must(t, faults.Until(ctx, "all records are uploaded", func() error {
			status, err := faults.Status(c, i)
			if slices.ContainsFunc(status.Shards, func(s observe.ShardStatus) bool { return s.Restorable != nil && s.Restorable.PendingBytes > 0 }) {
				return errors.New("some are not")
			}
			return err
		}))
	}
}

func rollBusy(t *testing.T, ctx context.Context, c *processes.Cluster) {
	_, err := faults.CLI(ctx, binary, "topic", "roll", "busy", "--wait", "-b", c.Bootstrap()[0])
	must(t, err)
}

func transactionsAfterALoss(t *testing.T, settings map[string]string, upload func(*testing.T, context.Context, *processes.Cluster)) {
	const ids = 6 // of each kind, so that their coordinators are in several shards
	c, ctx := cluster(t, settings)
	seeds := c.Bootstrap()[:2]
	must(t, errors.Join(faults.CreateTopic(ctx, c, "busy", 1, nil), faults.CreateTopic(ctx, c, "quiet", 1, nil)))
	client := func(more ...kgo.Opt) *kgo.Client {
		cl, err := kgo.NewClient(append(more, kgo.SeedBrokers(seeds...), kgo.MetadataMinAge(100*time.Millisecond))...)
		must(t, err)
		t.Cleanup(cl.Close)
		return cl
	}
	begin := func(id, topic, value string) *kgo.Client {
		cl := client(kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute), kgo.DefaultProduceTopic(topic))
		must(t, errors.Join(cl.BeginTransaction(), cl.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr()))
		return cl
	}
	committed := map[string][]string{}
	commit := func(id, topic string) {
		value := fmt.Sprint(len(committed[topic]))
		must(t, begin(id, topic, value).EndTransaction(ctx, kgo.TryCommit))
		committed[topic] = append(committed[topic], value)
	}
	var groups []string
	leaveOpen := func(id, topic string) {
		groups = append(groups, "of-"+id)
		pendOffset(t, ctx, begin(id, topic, "never committed"), id, "of-"+id, topic)
	}
	for i := range ids {
		commit(fmt.Sprint("job-", i), "busy")
		leaveOpen(fmt.Sprint("open-", i), "quiet")
	}
	recorded(t, ctx, c, "busy", 0, 1, 2)
	must(t, c.Brokers[2].Stop())
	for i := range 3 * ids {
		commit(fmt.Sprint("job-", i%ids), "busy")
	}
	readUpTo(t, ctx, client(kgo.FetchIsolationLevel(kgo.ReadCommitted())), "busy", fmt.Sprint(4*ids-1))
	for i := range ids {
		leaveOpen(fmt.Sprint("job-", i), "busy")
		leaveOpen(fmt.Sprint("unheard-", i), "busy")
	}
	upload(t, ctx, c)
	must(t, errors.Join(c.Brokers[0].Kill(), c.Brokers[1].Kill()))
	recoverOn(t, ctx, c, 2, true, "Done", "--accept-loss")
	must(t, faults.Restart(ctx, c, 2))
	seeds = c.Bootstrap()[2:]

	for i := range ids {
		commit(fmt.Sprint("job-", i), "busy")
		commit(fmt.Sprint("unheard-", i), "quiet")
	}
	for topic, want := range committed {
		if got := readUpTo(t, ctx, client(kgo.FetchIsolationLevel(kgo.ReadCommitted())), topic, want[len(want)-1]); !slices.Equal(got, want) {
			t.Errorf("%s: expected %q, found %q", topic, want, got)
		}
	}
	cl := client()
	for _, group := range groups {
		ask := kmsg.OffsetFetchRequest{Group: group, RequireStable: true, Topics: []kmsg.OffsetFetchRequestTopic{
			{Topic: "busy", Partitions: []int32{0}}, {Topic: "quiet", Partitions: []int32{0}},
		}}
		answer, err := ask.RequestWith(ctx, cl)
		must(t, err)
		for i := range ask.Topics {
			if p := answer.Topics[i].Partitions[0]; p.ErrorCode != 0 || p.Offset != -1 {
				t.Errorf("group %s: offset %d, %v", group, p.Offset, kerr.ErrorForCode(p.ErrorCode))
			}
		}
	}
}

// pendOffset commits a group's offset in the transaction that cl has open.
func pendOffset(t *testing.T, ctx context.Context, cl *kgo.Client, id, group, topic string) {
	producer, epoch, err := cl.ProducerID(ctx)
	must(t, err)
	ask := kmsg.TxnOffsetCommitRequest{TransactionalID: id, Group: group, ProducerID: producer, ProducerEpoch: epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 1}}}}}
	answer, err := ask.RequestWith(ctx, cl)
	must(t, err)
	must(t, kerr.ErrorForCode(answer.Topics[0].Partitions[0].ErrorCode))
}
