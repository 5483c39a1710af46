package embedded

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"

	"thermocline/wal/vfs"
)

const (
	// reformDir is where a copy of the member is re-formed; former is its data of before,
	// while the copy takes their place.
	reformDir = "reform"
	former    = "member.former"
)

// Reformed is a member whose majority is lost, as the only one of its cluster (etcd's
// force-new-cluster), with what it knew to be committed. It runs on a copy, for this process
// alone: the member itself is unchanged until Keep. Afterwards the others count as taken
// out, and join anew.
type Reformed struct {
	s   *Server
	e   *embed.Etcd
	dir string
}

// Reform starts the copy of the member name in dir, which must not run (ErrLocked).
func Reform(ctx context.Context, name, dir string, log *slog.Logger) (*Reformed, error) {
	c := Config{Name: name, DataDir: filepath.Join(dir, reformDir), Logger: log}
	if err := c.normalize(); err != nil {
		return nil, err
	}
	lock, err := lockDir(dir)
	if err != nil {
		return nil, err
	}
	r := &Reformed{s: &Server{c: c, lock: lock}, dir: dir}
	if err = r.copy(); err == nil {
		err = r.start(ctx)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("etcd: re-form member %s in %s: %w", name, dir, err), r.Close())
	}
	return r, nil
}

func (r *Reformed) copy() error {
	data, to := filepath.Join(r.dir, dataDir), r.s.c.DataDir
	if _, err := os.Stat(data); errors.Is(err, fs.ErrNotExist) {
		_ = os.Rename(filepath.Join(r.dir, former), data) // it is there if Keep was cut off
	}
	m, err := recall(r.dir)
	if err != nil {
		return err
	}
	if !m.log || m.Step == joining {
		return errors.New("it has none of the cluster's metadata: `thermocline restore` brings the cluster back from its bucket")
	}
	if err := errors.Join(os.RemoveAll(to), os.RemoveAll(filepath.Join(r.dir, former)), os.Mkdir(to, 0o700)); err != nil {
		return err
	}
	return os.CopyFS(filepath.Join(to, dataDir), os.DirFS(data))
}

func (r *Reformed) start(ctx context.Context) error {
	ec, err := r.s.c.embed()
	if err != nil {
		return err
	}
	ec.ForceNewCluster = true
	if r.e, err = r.s.begin(ctx, ec); err != nil {
		return err
	}
	r.s.client = v3client.New(r.e.Server)
	select {
	case <-r.e.Server.ReadyNotify():
		return nil
	case <-r.e.Server.StopNotify():
		return errRemoved
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Client reaches the copy, until Keep or Close.
func (r *Reformed) Client() *clientv3.Client { return r.s.client }

// Keep stops the copy, and makes it the member, durably.
func (r *Reformed) Keep() error {
	data, was, made := filepath.Join(r.dir, dataDir), filepath.Join(r.dir, former), filepath.Join(r.s.c.DataDir, dataDir)
	for _, step := range []func() error{
		r.stop,
		func() error { return filepath.WalkDir(made, secure) },
		func() error { return os.Rename(data, was) },
		func() error { return os.Rename(made, data) },
		func() error { return vfs.OS(r.dir).SyncDir(".") },
		func() error { return os.RemoveAll(was) },
	} {
		if err := step(); err != nil {
			return fmt.Errorf("etcd: keep the re-formed member in %s: %w", r.dir, err)
		}
	}
	return nil
}

// secure makes a copied file or directory durable, and its owner's alone as etcd's own are.
func secure(path string, d fs.DirEntry, err error) error {
	if err != nil {
		return err
	}
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	mode := fs.FileMode(0o600)
	if d.IsDir() {
		mode = 0o700
	}
	return errors.Join(f.Chmod(mode), f.Sync(), f.Close())
}

func (r *Reformed) stop() error {
	e := r.e
	if r.e = nil; e == nil {
		return nil
	}
	return r.s.shut(e)
}

// Close removes a copy that was not kept, and frees the directory.
func (r *Reformed) Close() error {
	if r.s.lock == nil {
		return nil // a start that was given up still has both
	}
	return errors.Join(r.stop(), os.RemoveAll(r.s.c.DataDir), r.s.lock.Close())
}
