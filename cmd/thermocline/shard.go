package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"thermocline/cmd/certs"
	"thermocline/cmd/config"
	"thermocline/cmd/datadir"
	"thermocline/cmd/shards"
	"thermocline/ingest/insync/witness"
	"thermocline/metadata"
	"thermocline/metadata/embedded"
	etcdstore "thermocline/metadata/etcd"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/remote"
	"thermocline/tiering/object/storeurl"
)

// etcdWithin bounds how long a recovery waits for the metadata.
const etcdWithin = time.Minute

func shardCommand() *cobra.Command {
	return shards.Command(shards.Broker{Flags: settingFlags, Metadata: survivorsMetadata})
}

// survivorsMetadata opens the metadata as the broker does; but a member of the embedded
// etcd whose fellows are all gone is re-formed.
func survivorsMetadata(ctx context.Context, c config.Config, dir datadir.Directory, log *slog.Logger) (_ *shards.Metadata, err error) {
	defer func() {
		if errors.Is(err, embedded.ErrLocked) { // a broker that waits for etcd has not locked its log
			err = fmt.Errorf("the broker of %s runs: stop it first", c.DataDir)
		}
	}()
	ctx, cancel := context.WithTimeout(ctx, etcdWithin)
	defer cancel()
	keeper, err := certs.Open(&c, log)
	if err != nil {
		return nil, err
	}
	p := parts{certs: keeper, closers: []func() error{func() error { keeper.Close(); return nil }}}
	if !p.lastMember(ctx, c, dir) {
		if err := p.openMetadata(ctx, c, dir, nil, log); err != nil {
			return nil, errors.Join(fmt.Errorf("a recovery needs etcd (an embedded one is re-formed by a recovery on its last member): %w", err), p.close())
		}
		return &shards.Metadata{Store: p.metadata, Close: p.close}, nil
	}
	member, err := embedded.Reform(ctx, embedded.MemberName(metadata.BrokerID(c.NodeID)), filepath.Join(c.DataDir, "etcd"), slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, errors.Join(err, p.close())
	}
	store := etcdstore.New(member.Client(), etcdstore.Config{})
	p.closers = append(p.closers, member.Close, store.Close)
	runs := func(ctx context.Context, addr string) bool {
		_, err := embedded.Endpoints(ctx, []string{addr}, p.memberTLS())
		return err == nil
	}
	return &shards.Metadata{Store: store, Keep: member.Keep, MemberRuns: runs, Close: p.close}, nil
}

// lastMember tells that this broker is one of several members of an embedded etcd, and that
// no other one runs with its data; or that it is the only one, and was put back from an older copy.
func (p *parts) lastMember(ctx context.Context, c config.Config, dir datadir.Directory) bool {
	members, self := embedded.KnownMembers(c.DataDir, configuredMembers(&c)), embedded.MemberName(metadata.BrokerID(c.NodeID))
	var others []string
	for name, addr := range members {
		if name != self {
			others = append(others, addr)
		}
	}
	if len(c.EtcdEndpoints) > 0 || len(others) == len(members) {
		return false
	}
	if len(others) == 0 {
		return embedded.Lacks(ctx, filepath.Join(c.DataDir, "etcd"), (&etcdWitness{c: &c, dir: dir}).committed)
	}
	_, err := embedded.Endpoints(ctx, others, p.memberTLS())
	return err != nil
}

// progressDeadline bounds what a slow store adds to the start of the embedded etcd; one that does not
// respond adds less. Where the store's machine has died with a broker, no write succeeds until this one is back.
const progressDeadline = 4 * time.Second

// etcdWitness is what the brokers' progress objects say of the embedded etcd. A store that is
// away tells nothing, and is reported by those who need it.
type etcdWitness struct {
	c   *config.Config
	dir datadir.Directory
	// current: the directory is as the broker's last run left it.
	current bool
}

// committed is embedded.Config.Committed.
func (w *etcdWitness) committed(ctx context.Context, etcd string, removed []string) uint64 {
	store, err := storeurl.Open(ctx, w.c.Store(), object.Options{})
	if err != nil {
		return 0
	}
	defer func() { _ = object.Close(store) }() // it was only read

	remote.LoadKeys(ctx, store, remote.KeysAtStart)
	ctx, cancel := context.WithTimeout(ctx, progressDeadline)
	defer cancel()
	if !marker.Responds(ctx, store) {
		return 0
	}
	cluster, _, _ := strings.Cut(w.dir.Cluster, " ") // metadata.ClusterInfo.Life
	stored, err := witness.Read(ctx, store, cluster)
	if err != nil {
		return 0
	}
	w.current = stored.StoppedWith(metadata.BrokerID(w.c.NodeID), datadir.Origin(w.c.DataDir).StopToken())
	if stored.Reformed(metadata.BrokerID(w.c.NodeID)) {
		return embedded.Superseded
	}
	return stored.Etcd(etcd, removed...)
}

// copied is embedded.Config.Copied.
func (w *etcdWitness) copied() bool { return !w.current && datadir.Origin(w.c.DataDir).Copied() }
