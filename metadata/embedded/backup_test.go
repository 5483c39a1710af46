package embedded_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"thermocline/metadata"
	"thermocline/metadata/embedded"
	"thermocline/metadata/etcd"
)

// A real etcd accepts a watch from a revision that it has not reached, and says nothing until it has.
func TestViewFollowsEtcdBackToItsBackup(t *testing.T) {
	t.Parallel()
	ctx, addr := bounded(t), freePorts(t, 1)[0]
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	run := func(dir string, topics ...byte) *embedded.Server {
		s := start(ctx, t, embedded.Config{DataDir: dir, ClientAddr: addr})
		must(s.WaitReady(ctx))
		store := etcd.New(s.Client(), etcd.Config{})
		defer store.Close()
		for _, n := range topics {
			answered(ctx, t, func(ctx context.Context) (*metadata.Topic, error) {
				return metadata.CreateTopic(ctx, store, metadata.Topic{Name: fmt.Sprint(n), ID: metadata.TopicID{n}, Shards: []metadata.ShardID{1}})
			})
		}
		return s
	}
	dir, backup := filepath.Join(t.TempDir(), "etcd"), filepath.Join(t.TempDir(), "backup")
	closeServer(t, run(dir, 1))
	must(os.CopyFS(backup, os.DirFS(dir)))
	s := run(dir, 2, 3, 4, 5)
	store, err := etcd.Open(etcd.Config{Endpoints: []string{addr}})
	must(err)
	defer store.Close()
	view, err := metadata.OpenView(ctx, store, metadata.ViewOptions{})
	must(err)
	defer view.Close()
	closeServer(t, s)
	defer closeServer(t, run(backup, 6))
	must(view.WaitFor(ctx, func() bool { return view.Topic("6") != nil && view.Topic("2") == nil }))
}
