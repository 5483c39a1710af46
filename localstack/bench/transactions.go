package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// commitEvery is how long the transactions of a load last.
const commitEvery = 100 * time.Millisecond

// transactions measures what they cost: the rate beside the same load without, and how long
// a commit takes.
func (r *runner) transactions(ctx context.Context, t *target) error {
	if r.wantedAny(rowTxnRate, rowTxnProduce) {
		if err := r.transactionalRate(ctx, t); err != nil {
			return err
		}
	}
	if !r.wantedAny(rowTxnCommit, rowTxnWhole) {
		return nil
	}
	var whole Delays
	commits, err := measureOnce(ctx, r, t, rowTxnCommit, newTopic(ctx, t, "txn-commits", partitions), func() (commits Delays, err error) {
		whole, commits, err = Commits(ctx, t.seeds, "txn-commits", partitions, min(r.o.Duration, 10*time.Second))
		return commits, err
	})
	if err != nil {
		return err
	}
	r.put(t.column, rowTxnCommit, "ms", ms(commits.At(0.99)), false)
	r.put(t.column, rowTxnCommit50, "ms", ms(commits.At(0.5)), false)
	r.put(t.column, rowTxnWhole, "ms", ms(whole.At(0.99)), false)
	return nil
}

// transactionalRate takes turns, so that what else the machine does meets both.
func (r *runner) transactionalRate(ctx context.Context, t *target) error {
	const turns = 3
	load := Load{Topic: "txn-rate", RecordBytes: 1024, Duration: r.o.Duration / turns, BatchBytes: 1 << 20, Producers: 2}
	prepare := func() error {
		if err := CreateTopic(ctx, t.seeds, load.Topic, partitions); err != nil {
			return err
		}
		_, err := Produce(ctx, t.seeds, load, nil) // to be warm
		return err
	}
	// Each turn begins with all in the store: else it would pay for the uploads of the one before.
	turn := func(commit time.Duration) (Produced, error) {
		if t.column == Ours {
			if err := Roll(ctx, t.seeds, load.Topic); err != nil {
				return Produced{}, err
			}
		}
		load := load
		load.Commit = commit
		return Produce(ctx, t.seeds, load, nil)
	}
	var without float64
	with, err := measureOnce(ctx, r, t, rowTxnProduce, prepare, func() (with float64, _ error) {
		without = 0
		for range turns {
			p, err := turn(0)
			if err != nil {
				return 0, err
			}
			without += p.MBps() / turns
			if p, err = turn(commitEvery); err != nil {
				return 0, fmt.Errorf("in transactions: %w", err)
			}
			with += p.MBps() / turns
		}
		return with, nil
	})
	if err != nil {
		return err
	}
	r.say("%s: %.4g MB/s idempotent, %.4g MB/s in transactions", t.column, without, with)
	r.put(t.column, rowTxnProduce, "MB/s", with, true)
	r.put(t.column, rowTxnRate, "x", with/without, true)
	return nil
}

// Commits runs transactions of one record for each partition, one after the other, and
// returns how long they took whole, and their commits alone.
func Commits(ctx context.Context, seeds []string, topic string, partitions int, d time.Duration) (whole, commits Delays, err error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(seeds...), kgo.DefaultProduceTopic(topic), kgo.TransactionalID("txn-commits"),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerLinger(0))
	if err != nil {
		return nil, nil, err
	}
	defer cl.Close()
	value := make([]byte, 100)
	for start := time.Now(); time.Since(start) < d && ctx.Err() == nil; {
		begin := time.Now()
		if err := cl.BeginTransaction(); err != nil {
			return nil, nil, err
		}
		records := make([]*kgo.Record, partitions)
		for p := range records {
			records[p] = &kgo.Record{Partition: int32(p), Value: value}
		}
		if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return nil, nil, err
		}
		written := time.Now()
		if err := cl.EndTransaction(ctx, kgo.TryCommit); err != nil {
			return nil, nil, err
		}
		whole, commits = append(whole, time.Since(begin)), append(commits, time.Since(written))
	}
	return whole, commits, ctx.Err()
}
