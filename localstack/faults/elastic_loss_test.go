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

	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
	"thermocline/metadata/controller"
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
			recoverOn(t, ctx, c, 5, true, x.says, "--accept-loss")
			noSnapshots.Store(false)
			must(t, faults.Restart(ctx, c, 5))
			b.await("the move is over", over)
			write("after")
			if log := readUpTo(t, ctx, cl, "t", "after"); !slices.Equal(log, x.log) {
				t.Errorf("expected %v, found %v", x.log, log)
			}
		})
	}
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
