//go:build soak

package faults_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
	"thermocline/metadata/controller"
	"thermocline/wal/sleep"
)

// TestLossJustAfterAMove: a partition moves between the brokers 1 to 3 and 4 to 6, and takes a record.
// Neither broker 6 nor any snapshot knows of that when 4 and 5 are lost. After `shard recover
// --accept-loss` the move ends by itself, and the record is missing only if a lost broker took it.
func TestLossJustAfterAMove(t *testing.T) {
	living, lost := []int32{1, 2, 3}, []int32{4, 5, 6}
	for name, x := range map[string]struct {
		from, to []int32
		says     string
		log      []string
	}{
		"of the source": {lost, living, "t/0 may have moved", []string{"before", "between", "after"}},
		"of the target": {living, lost, "t/0 may have come from", []string{"before", "after"}},
	} {
		t.Run(name, func(t *testing.T) {
			var victim atomic.Pointer[processes.Process]
			var noSnapshots atomic.Bool
			store := storeBehind(t, func(r *http.Request) bool {
				puts := func(kind string) bool { return r.Method == http.MethodPut && strings.Contains(r.URL.Path, kind) }
				if puts("/moves/") && victim.Load() != nil {
					noSnapshots.Store(true)
					_ = victim.Swap(nil).Kill()
				}
				return !puts("/snapshots/") || !noSnapshots.Load()
			})
			c, ctx := cluster(t, map[string]string{"store.url": "", "cluster.balance.enable": "false", "cluster.balance.pause.ms.per.minute": "60000"}, store)
			must(t, errors.Join(faults.CreateTopic(ctx, c, "t", 1, nil), c.AddBroker(), c.AddBroker(), c.AddBroker(), c.WaitReady(ctx)))
			cl, err := kgo.NewClient(kgo.SeedBrokers(c.Bootstrap()[:3]...), kgo.DefaultProduceTopic("t"), kgo.DisableIdempotentWrite(), kgo.MetadataMinAge(100*time.Millisecond))
			must(t, err)
			defer cl.Close()
			write := func(value string) { must(t, cl.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr()) }
			b, over := &busy{t: t, ctx: ctx, client: cl}, func(r *controller.Report) bool { return len(r.Moving) == 0 }

			reassign(t, ctx, kadm.NewClient(cl), "t", x.from...)
			b.await("the first move is over", over)
			write("before")
			victim.Store(c.Brokers[5])
			reassign(t, ctx, kadm.NewClient(cl), "t", x.to...)
			write("between")
			must(t, errors.Join(c.Brokers[3].Kill(), c.Brokers[4].Kill()))
			noSnapshots.Store(false) // the recovery stores one, and the lost shard has no leader that could
			recoverOn(t, ctx, c, 5, true, x.says, "--accept-loss")
			highest := watchEpoch(ctx, cl, "t")
			must(t, faults.Restart(ctx, c, 5))
			b.await("the move is over", over)
			write("after")
			if most, now := highest(), epochOf(ctx, cl, "t"); now < most {
				t.Errorf("the leader epoch has gone back from %d to %d: Java's client would not follow", most, now)
			}
			if log := readUpTo(t, ctx, cl, "t", "after"); !slices.Equal(log, x.log) {
				t.Errorf("expected %v, found %v", x.log, log)
			}
		})
	}
}

// epochOf is the leader epoch that broker 1 tells of a topic's first partition; -1 if none.
func epochOf(ctx context.Context, cl *kgo.Client, topic string) int32 {
	ask := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &topic}}}
	answer, err := ask.RequestWith(ctx, cl.Broker(1))
	if err != nil || len(answer.Topics[0].Partitions) == 0 {
		return -1
	}
	return answer.Topics[0].Partitions[0].LeaderEpoch
}

// watchEpoch asks for it again and again, until highest is called.
func watchEpoch(ctx context.Context, cl *kgo.Client, topic string) (highest func() int32) {
	watching, stop := context.WithCancel(ctx)
	result := make(chan int32, 1)
	go func() {
		most := int32(-1)
		for sleep.For(watching, 50*time.Millisecond) {
			most = max(most, epochOf(ctx, cl, topic))
		}
		result <- most
	}()
	return func() int32 { stop(); return <-result }
}

func readUpTo(t *testing.T, ctx context.Context, cl *kgo.Client, topic, last string) (log []string) {
	for cl.AddConsumeTopics(topic); !slices.Contains(log, last); {
		fetches := cl.PollFetches(ctx)
		must(t, fetches.Err())
		for r := range fetches.RecordsAll() {
			log = append(log, string(r.Value))
		}
	}
	return log
}
