package chaos

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/cmd/clustercmd"
	"thermocline/metadata"
	"thermocline/metadata/controller"
)

// What operators do to a cluster. None of it is waited for: the next faults meet partitions,
// slots and replicas on their way.

func (in *injury) grow() error {
	if len(in.Brokers) == maxBrokers {
		in.say("the cluster has all its brokers")
		return nil
	}
	in.say("broker %d joins", len(in.Brokers)+1)
	if err := in.AddBroker(); err != nil {
		return err
	}
	in.members = append(in.members, len(in.Brokers)-1)
	return in.AwaitWhole(in.ctx)
}

// drain has a broker give its replicas away, and takes that back in the middle.
func (in *injury) drain() error {
	if len(in.members) == founders { // they need somewhere to go
		if err := in.grow(); err != nil {
			return err
		}
	}
	in.say("broker %d is drained, and later kept", in.victim+1)
	ask := func(more ...string) error {
		return await(in.ctx, "the cluster takes the order", func() error {
			return in.CLI(in.ctx, append([]string{"broker", "drain", fmt.Sprint(in.victim + 1), "--wait=false"}, more...)...)
		})
	}
	in.cure(func() error { return ask("--cancel") })
	return ask()
}

// move sends a third of all partitions and coordinator slots to one shard's brokers.
func (in *injury) move() error {
	cl, err := in.connect()
	if err != nil {
		return err
	}
	defer cl.Close()
	return await(in.ctx, "the cluster takes the order", func() error {
		report, err := clustercmd.Ask(in.ctx, cl)
		if err != nil {
			return err
		}
		var to []int32
		for _, id := range report.Shards[in.rng.IntN(len(report.Shards))].Brokers {
			to = append(to, int32(id))
		}
		var moves kadm.AlterPartitionAssignmentsReq
		first := in.rng.Int32N(3)
		for topic, n := range map[string]int32{events: partitions, results: partitions, ledger: partitions, metadata.OffsetsTopic: metadata.CoordinatorSlots} {
			for p := first; p < n; p += 3 {
				moves.Assign(topic, p, to)
			}
		}
		in.say("every third partition and slot from %d on goes to brokers %v", first, to)
		answers, err := kadm.NewClient(cl).AlterPartitionAssignments(in.ctx, moves)
		return errors.Join(err, answers.Error())
	})
}

// AwaitSettled waits until no partition, slot or replica is on its way any more. There may be
// many: its patience begins anew whenever they are fewer than ever.
func (w *World) AwaitSettled(ctx context.Context) error {
	cl, err := w.connect()
	if err != nil {
		return err
	}
	defer cl.Close()
	for fewest := math.MaxInt; fewest > 0 && err == nil; {
		err = await(ctx, "moves end", func() error {
			report, err := clustercmd.Ask(ctx, cl)
			if err != nil {
				return err
			}
			changing := slices.DeleteFunc(report.Shards, func(s controller.ShardReport) bool { return s.Joining == metadata.NoBroker })
			if len(changing)+len(report.Moving) >= fewest {
				return fmt.Errorf("shards %+v, partitions %+v", changing, report.Moving)
			}
			fewest = len(changing) + len(report.Moving)
			return nil
		})
	}
	return err
}
