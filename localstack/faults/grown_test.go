package faults_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"thermocline/ingest/restore"
	"thermocline/localstack/faults"
	"thermocline/localstack/ports"
	"thermocline/localstack/processes"
	"thermocline/metadata/embedded"
	"thermocline/tiering/format"
)

// TestRecoveryBesideAnEtcdThatHasGrown: a founder that is put back to the time when it was alone knows
// of no other member. A recovery on it must not form a second etcd beside theirs.
func TestRecoveryBesideAnEtcdThatHasGrown(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	store, older := bucket(t, dir), filepath.Join(dir, "older")
	c, ctx := cluster(t, map[string]string{"restore.age.ms": "1000", "store.url": "file://" + filepath.Join(dir, "bucket")}, func(o *processes.Options) { o.Brokers = 1 })
	must(t, c.Brokers[0].Kill())
	must(t, os.CopyFS(older, os.DirFS(c.DataDir(0))))
	must(t, c.RestartBroker(0))
	for i := 1; i < 3; i++ {
		port, err := ports.Take(5)
		must(t, err)
		at := func(n int) string { return fmt.Sprint("127.0.0.1:", port+n) }
		added, err := c.Mistaken(processes.BrokerName(i), 0, map[string]string{
			"node.id": fmt.Sprint(i + 1), "data.dir": c.DataDir(i), "listeners": "PLAINTEXT://" + at(0), "peer.listener": at(1),
			"http.listener": at(2), "etcd.listen.client": "http://" + at(3), "etcd.listen.peer": "http://" + at(4),
		})
		must(t, err)
		defer func() { must(t, added.Kill()) }()
	}
	must(t, faults.Until(ctx, "etcd has three members", func() error {
		return atLeast(int64(min(len(embedded.KnownMembers(c.DataDir(1), nil)), len(embedded.KnownMembers(c.DataDir(2), nil)))), 3)
	}))
	must(t, faults.Until(ctx, "a checkpoint has the three brokers", func() error {
		plan, err := restore.Look(ctx, restore.Options{Store: store, Say: func(string, ...any) {}})
		if err != nil {
			return err
		}
		brokers := slices.DeleteFunc(plan.Cut.Rows, func(r format.CutRow) bool { return !strings.Contains(string(r.Value), `"etcd_addr"`) })
		return atLeast(int64(len(brokers)), 3)
	}))
	must(t, c.Brokers[0].Kill())
	must(t, os.RemoveAll(c.DataDir(0)))
	must(t, os.CopyFS(c.DataDir(0), os.DirFS(older)))
	out, err := c.AsBroker(ctx, 0, "shard", "recover", "--accept-loss")
	if err == nil || !strings.Contains(out, "a member of the embedded etcd runs") {
		t.Errorf("expected a refusal that names the members that run, found %v:\n%s", err, out)
	}
}
