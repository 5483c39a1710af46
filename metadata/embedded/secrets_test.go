package embedded_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"thermocline/metadata/embedded"
)

// The cluster's secret and the users' keys are values in etcd, and logs are handed to others.
func TestNoValueReachesTheLog(t *testing.T) {
	const key, secret = "the-key", "planted-secret"
	ctx, dir := bounded(t), t.TempDir()
	file, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = file.Close() }()

	log := slog.New(slog.NewTextHandler(file, &slog.HandlerOptions{Level: slog.LevelDebug}))
	s := start(ctx, t, embedded.Config{DataDir: filepath.Join(dir, "etcd"), ClientAddr: "127.0.0.1:0", Logger: log})
	if err := s.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}

	put(ctx, t, s, key, secret)
	unchanged := clientv3.Compare(clientv3.Value(key), "=", secret)
	if _, err := s.Client().Txn(ctx).If(unchanged).Then(clientv3.OpPut(key, secret), clientv3.OpGet(key)).Commit(); err != nil {
		t.Error(err)
	}
	closeServer(t, s)

	logged, err := os.ReadFile(file.Name())
	if err != nil || !strings.Contains(string(logged), "msg=Apply") {
		t.Fatalf("expected etcd's debug lines about requests, found none (%v)", err)
	}
	for line := range strings.Lines(string(logged)) {
		if strings.Contains(line, secret) {
			t.Errorf("the log has a value: %s", line)
		}
	}
}
