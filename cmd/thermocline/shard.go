package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"thermocline/cmd/certs"
	"thermocline/cmd/config"
	"thermocline/cmd/datadir"
	"thermocline/cmd/shards"
	"thermocline/metadata/embedded"
	etcdstore "thermocline/metadata/etcd"
)

// etcdWithin bounds how long a recovery waits for the metadata.
const etcdWithin = time.Minute

func shardCommand() *cobra.Command {
	return shards.Command(shards.Broker{Flags: settingFlags, Metadata: survivorsMetadata})
}

// survivorsMetadata opens the metadata as the broker does; but a member of the embedded
// etcd whose fellows are all gone is re-formed.
func survivorsMetadata(ctx context.Context, c config.Config, dir datadir.Directory, log *slog.Logger) (*shards.Metadata, error) {
	ctx, cancel := context.WithTimeout(ctx, etcdWithin)
	defer cancel()
	keeper, err := certs.Open(&c, log)
	if err != nil {
		return nil, err
	}
	p := parts{certs: keeper, closers: []func() error{func() error { keeper.Close(); return nil }}}
	if !p.lastMember(ctx, c) {
		if err := p.openMetadata(ctx, c, dir, nil, log); err != nil {
			return nil, errors.Join(fmt.Errorf("a recovery needs etcd (an embedded one is re-formed by a recovery on its last member): %w", err), p.close())
		}
		return &shards.Metadata{Store: p.metadata, Close: p.close}, nil
	}
	member, err := embedded.Reform(ctx, fmt.Sprintf("etcd%d", c.NodeID), filepath.Join(c.DataDir, "etcd"), slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, errors.Join(err, p.close())
	}
	store := etcdstore.New(member.Client(), etcdstore.Config{})
	p.closers = append(p.closers, member.Close, store.Close)
	return &shards.Metadata{Store: store, Keep: member.Keep, Close: p.close}, nil
}

// lastMember tells that this broker is one of several members of an embedded etcd, and that
// no other one runs with its data.
func (p *parts) lastMember(ctx context.Context, c config.Config) bool {
	members, _ := c.InitialCluster() // checked when it was loaded
	var others []string
	for _, m := range members {
		if m.Node != c.NodeID {
			others = append(others, m.PeerURL)
		}
	}
	if len(c.EtcdEndpoints) > 0 || len(others) == 0 || len(others) == len(members) {
		return false
	}
	_, err := embedded.Endpoints(ctx, others, p.memberTLS())
	return err != nil
}
