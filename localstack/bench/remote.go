package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// yours is the column of a cluster that the bench has not started.
const yours = "your cluster"

// longestRemote bounds Options.Duration. Every delay is kept, which takes 170 MB for each minute, and a late one takes seven times as much.
const longestRemote = 10 * time.Minute

// checkRemote refuses a run that cannot succeed, before it has created a topic.
func checkRemote(r *runner) error {
	if r.o.Duration > longestRemote {
		return fmt.Errorf("--duration is %v: write 10m or less, since the delay of every record is kept in memory", r.o.Duration)
	}

	rows := []string{rowProduce, rowCatchUp, rowFranz, rowShareRate, rowShareDelay}
	for _, l := range rates {
		rows = append(rows, l.row)
	}
	if !r.wantedAny(rows...) {
		return fmt.Errorf("--only %q matches no load; write a part of one of these:\n  %s", r.o.Only, strings.Join(rows, "\n  "))
	}
	return nil
}

// measureRemote runs the loads that need nothing but a client against Options.Bootstrap, in a topic of
// its own, which it deletes.
func measureRemote(ctx context.Context, r *runner) (err error) {
	seeds := r.o.Bootstrap
	client := r.o.Client
	topic := "thermocline-bench-" + rand.Text()[:8]

	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(seeds...)}, client...)...)
	if err != nil {
		return err
	}
	defer cl.Close()

	admin := kadm.NewClient(cl)
	brokers, err := admin.ListBrokers(ctx)
	if err != nil {
		return err
	}

	replicas := int16(min(len(brokers), 3))
	if _, err := admin.CreateTopic(ctx, partitions, replicas, nil, topic); err != nil {
		return fmt.Errorf("creating the topic %s: %w", topic, err)
	}
	r.say("topic %s with %d partitions and %d replicas, %v per load; it is deleted at the end", topic, partitions, replicas, r.o.Duration)

	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		if _, failed := admin.DeleteTopic(ctx, topic); failed != nil {
			err = errors.Join(err, fmt.Errorf("the topic %s is left, delete it yourself: %w", topic, failed))
		}
	}()

	var records int64
	produce := func(l Load) (Produced, error) {
		l.Topic = topic
		l.Client = append([]kgo.Opt{kgo.RecordDeliveryTimeout(time.Minute)}, client...)
		p, err := Produce(ctx, seeds, l, nil)
		records += p.Records
		return p, cmp.Or(err, ctx.Err())
	}

	if r.wantedAny(rowProduce, rowCatchUp) {
		p, err := produce(Load{RecordBytes: 1024, Duration: r.o.Duration, BatchBytes: 1_000_000})
		if err != nil {
			return err
		}
		r.put(yours, rowProduce, "MB/s", p.MBps(), true)
		c, err := Consume(ctx, seeds, topic, records, nil, client...)
		if err != nil {
			return err
		}
		r.put(yours, rowCatchUp, "MB/s", c.MBps(), true)
	}

	if r.wanted(rowFranz) {
		p, err := produce(Load{RecordBytes: 100, Duration: r.o.Duration, BatchBytes: 1_000_000})
		if err != nil {
			return err
		}
		r.put(yours, rowFranz, "records/s", p.RecordsPerSecond(), true)
	}

	for _, l := range rates {
		if r.wanted(l.row) {
			var p Produced
			var s stalls
			err := s.watch(ctx, "", func() (err error) { // The brokers' disks are out of reach.
				p, err = produce(Load{RecordBytes: l.bytes, Rate: int(l.mbps * 1e6 / float64(l.bytes)), Duration: r.o.Duration * 3 / 2})
				return err
			})
			if err != nil {
				return err
			}

			if p.MBps() < 0.9*l.mbps {
				r.say("only %.0f of %g MB/s were written: this client or the cluster is at its limit", p.MBps(), l.mbps)
			}
			r.putAcks(yours, l.row, p.warm(), &s)
		}
	}

	return shareRows{r}.remote(ctx, admin, topic+"-queue", replicas)
}
