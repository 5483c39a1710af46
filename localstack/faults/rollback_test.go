package faults_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"thermocline/cmd/datadir"
	"thermocline/localstack/faults"
	"thermocline/localstack/faults/history"
	"thermocline/localstack/processes"
)

// rollbacks is a cluster whose data directories are copied and put back.
type rollbacks struct {
	t        *testing.T
	ctx      context.Context
	c        *processes.Cluster
	r        *history.Recorder
	copies   string
	producer int32
	// unmarked copies cannot be told from the original, like snapshots of machines.
	unmarked bool
}

const rolledBackTopic = "remembered"

func (x *rollbacks) produce() {
	x.t.Helper()
	l := history.Load{Topic: rolledBackTopic, Partitions: partitions, Producers: 1, First: x.producer, ValueBytes: 100, Max: 120, Skip: history.NoSkip}
	x.producer++
	must(x.t, load(x.t, x.c, x.r, l).Wait(x.ctx))
}

// snapshot copies the directories of running brokers, each at one instant.
func (x *rollbacks) snapshot(brokers ...int) {
	x.t.Helper()
	x.copies = x.t.TempDir()
	for _, i := range brokers {
		must(x.t, x.c.Brokers[i].Pause())
		must(x.t, exec.CommandContext(x.ctx, "cp", "-a", "--sparse=always", x.c.DataDir(i), filepath.Join(x.copies, fmt.Sprint(i))).Run())
		must(x.t, x.c.Brokers[i].Continue())
	}
}

// rollBack kills brokers, and starts them from their copies.
func (x *rollbacks) rollBack(brokers ...int) {
	x.t.Helper()
	x.kill(brokers...)
	for _, i := range brokers {
		must(x.t, os.RemoveAll(x.c.DataDir(i)))
		must(x.t, os.Rename(filepath.Join(x.copies, fmt.Sprint(i)), x.c.DataDir(i)))
		if x.unmarked {
			must(x.t, datadir.Origin(x.c.DataDir(i)).Adopt())
		}
	}
	x.start(brokers...)
}

func (x *rollbacks) kill(brokers ...int) {
	x.t.Helper()
	for _, i := range brokers {
		must(x.t, x.c.Brokers[i].Kill())
	}
}

func (x *rollbacks) start(brokers ...int) {
	x.t.Helper()
	for _, i := range brokers {
		must(x.t, x.c.RestartBroker(i))
	}
}

// upload has all records brought into the store.
func (x *rollbacks) upload(via int) {
	x.t.Helper()
	_, err := faults.CLI(x.ctx, binary, "topic", "roll", rolledBackTopic, "--wait", "-b", x.c.Bootstrap()[via])
	must(x.t, err)
}

// waits expects brokers to name a command instead of serving. One that only abstains names it without --accept-loss.
func (x *rollbacks) waits(command string, brokers ...int) {
	x.t.Helper()
	for _, i := range brokers {
		must(x.t, faults.Until(x.ctx, "the broker says that it is behind", func() error {
			_, body, err := faults.Get(x.c.HTTP(i) + "/readyz")
			if strings.HasPrefix(body, "ready") {
				x.t.Fatalf("broker %d serves from an older copy", i+1)
			}
			if err == nil && !strings.Contains(body, command) {
				err = fmt.Errorf("broker %d says %q", i+1, body)
			}
			return err
		}))
	}
}

// whole expects all three to take part, and every acknowledged record in its place.
func (x *rollbacks) whole() {
	x.t.Helper()
	must(x.t, faults.ReadyAll(x.ctx, x.c))
	recorded(x.t, x.ctx, x.c, rolledBackTopic, 0, 1, 2)
	x.produce()
	checkHistory(x.t, x.ctx, x.c, rolledBackTopic, x.r)
}

// TestRolledBackDirectories puts data directories back from earlier moments, in one mixture after
// the other. With the embedded etcd, that is what holds a broker back first; with another, the shards.
func TestRolledBackDirectories(t *testing.T) {
	t.Parallel()
	for name, own := range map[string]bool{"embedded etcd": false, "own etcd, strict": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			settings := map[string]string{"wal.max.bytes": "64MiB", "wal.file.bytes": "4MiB"}
			if own {
				settings["ack.policy"] = "strict"
			}
			c, ctx := cluster(t, settings, func(o *processes.Options) { o.OwnEtcd = own })
			x := &rollbacks{t: t, ctx: ctx, c: c, r: history.NewRecorder()}
			must(t, faults.CreateTopic(ctx, c, rolledBackTopic, partitions, nil))
			x.whole()

			t.Log("one beside two that run")
			x.unmarked = true
			x.snapshot(1)
			x.produce()
			must(t, faults.CreateTopic(ctx, c, "later", 1, nil))
			x.rollBack(1)
			x.whole()

			t.Log("two beside one that runs")
			x.snapshot(0, 1)
			x.produce()
			x.rollBack(0, 1)
			x.whole()

			t.Log("one beside one that has lagged, while the only other holder is away")
			x.kill(2)
			x.produce()
			x.snapshot(1)
			x.produce()
			if !own { // only ack.policy strict needs no witness for this
				x.upload(0)
			}
			x.kill(0)
			x.rollBack(1)
			x.start(2)
			x.waits("thermocline shard recover", 1, 2)
			x.start(0)
			x.whole()

			t.Log("two, while the third is away")
			x.unmarked = false
			x.snapshot(0, 1)
			x.produce()
			// Else the two could still commit a change of leader, which no log would have afterwards.
			must(t, c.Brokers[0].Pause())
			must(t, c.Brokers[1].Pause())
			x.kill(2)
			x.rollBack(0, 1)
			x.waits("thermocline shard recover", 0, 1)
			x.start(2)
			x.whole()

			t.Log("all three")
			x.unmarked = true
			x.snapshot(0, 1, 2)
			x.produce()
			x.upload(0)
			x.rollBack(0, 1, 2)
			x.waits("thermocline shard recover --accept-loss", 0, 1, 2)
			x.kill(0, 1, 2)
			recoverOn(t, ctx, c, 1, false, "not proven")
			recoverOn(t, ctx, c, 1, true, "Done", "--accept-loss")
			x.start(0, 2, 1)
			x.whole()
		})
	}
}
