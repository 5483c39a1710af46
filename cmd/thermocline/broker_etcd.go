package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"

	"thermocline/cmd/config"
	"thermocline/cmd/datadir"
	"thermocline/cmd/text"
	"thermocline/metadata"
	"thermocline/metadata/embedded"
	etcdstore "thermocline/metadata/etcd"
	"thermocline/wal/vfs"
)

// openMetadata connects to the operator's etcd, or to the embedded one, of which this broker may be a member.
func (p *parts) openMetadata(ctx context.Context, c config.Config, dir datadir.Directory, gaveUp func(error), log *slog.Logger) error {
	if len(c.EtcdEndpoints) > 0 {
		store, err := p.connectEtcd(ctx, &c, log)
		if err != nil {
			return err
		}

		p.metadata = store
		p.closers = append(p.closers, store.Close)
		return nil
	}

	o := p.nodeConfig(&c, dir)
	if o.Member.InitialCluster[embedded.MemberName(o.Broker)] == "" {
		if err := announceNewcomer(&c, dir, log); err != nil {
			return err
		}
	}

	store := etcdstore.New(nil, etcdstore.Config{TLS: p.certs.ToEtcd()})
	o.Member.Logger = calmed(ctx, log)
	o.Member.GaveUp = gaveUp
	o.Use = func(member *clientv3.Client, endpoints []string) {
		store.SetEndpoints(endpoints)
		store.SetClient(member)
	}

	node, err := embedded.StartNode(ctx, o)
	if err != nil {
		return errors.Join(fmt.Errorf("embedded etcd: %w", err), store.Close())
	}

	p.member = node
	p.metadata = store
	p.closers = append(p.closers, node.Close, store.Close)
	if p.next != nil {
		p.next.member.Store(node)
	}

	return awaitEtcd(ctx, node, c.NodeID, log)
}

// configuredMembers maps the names of those in etcd.initial.cluster to their host:port.
func configuredMembers(c *config.Config) map[string]string {
	members, _ := c.InitialCluster() // valid, or none where etcd is the operator's

	addrs := map[string]string{}
	for _, m := range members {
		addrs[embedded.MemberName(metadata.BrokerID(m.Node))] = hostOf(m.PeerURL)
	}
	return addrs
}

// memberAddr is where the other members reach this broker's: as etcd.initial.cluster says, or else at
// the port of etcd.listen.peer on the host that other brokers are told.
func memberAddr(c *config.Config) string {
	if addr := configuredMembers(c)[embedded.MemberName(metadata.BrokerID(c.NodeID))]; addr != "" {
		return addr
	}

	hostname, _ := os.Hostname() // peer.advertised stands in for it
	host, _, _ := net.SplitHostPort(c.PeerAddr(hostname))
	_, port, _ := net.SplitHostPort(hostOf(c.EtcdPeerURL))
	return net.JoinHostPort(host, port)
}

func (p *parts) nodeConfig(c *config.Config, dir datadir.Directory) embedded.NodeConfig {
	broker := metadata.BrokerID(c.NodeID)

	vacant := func(ctx context.Context, client *clientv3.Client) error {
		store := etcdstore.New(client, etcdstore.Config{})
		defer func() { _ = store.Close() }() // the client stays the caller's

		err := datadir.Vacant(ctx, store, broker, dir.Replica)
		if errors.Is(err, datadir.ErrNumberInUse) {
			return fmt.Errorf("%w: %w", embedded.ErrRefused, err)
		}
		return err
	}

	o := embedded.NodeConfig{
		Broker: broker,
		Member: embedded.Config{
			ClientAddr:     hostOf(c.EtcdClientURL),
			PeerAddr:       hostOf(c.EtcdPeerURL),
			InitialCluster: configuredMembers(c),
			TLS:            p.memberTLS(),
			Known:          dir.Cluster != "",
			Vacant:         vacant,
		},
	}

	if c.Role != config.Reader {
		o.Dir = c.DataDir
		o.Addr = memberAddr(c)
	}

	if p.next != nil {
		stored := &etcdWitness{c: c, dir: dir}
		o.Member.Committed = stored.committed
		o.Member.Copied = stored.copied
	}
	return o
}

// awaitEtcd returns once the embedded etcd can be used, and says meanwhile what is missing.
func awaitEtcd(ctx context.Context, node *embedded.Node, id int32, log *slog.Logger) error {
	for next := waitingFirst; ; next = waitingEvery {
		wait, cancel := context.WithTimeout(ctx, next)
		err := node.WaitReady(wait)
		cancel()

		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, embedded.ErrInUse):
			return fmt.Errorf("node.id %d is in use by the broker whose etcd responds at %s, as etcd.initial.cluster says: "+
				"give this one another number, or stop that one first. "+
				"If brokers have just changed addresses, DNS may lead to another one: then keep the number, and start again once DNS is right", id, node.Addr())
		case !errors.Is(err, context.DeadlineExceeded):
			return err
		}

		if err := node.Behind(); err != nil && next == waitingEvery {
			log.Error("this broker failed to start", "error", err)
		} else {
			log.Info("waiting for the embedded etcd", "for", node.Waiting())
		}
	}
}

// announceNewcomer says at a broker's first start that it is taken for an added one, which is also
// what a mistyped node.id looks like.
func announceNewcomer(c *config.Config, dir datadir.Directory, log *slog.Logger) error {
	if c.Role == config.Reader || dir.Cluster != "" {
		return nil
	}

	hostname, _ := os.Hostname() // without one, peer.advertised is still compared
	if err := c.CheckNewcomer(hostname); err != nil {
		return err
	}

	log.Warn("node.id is not in etcd.initial.cluster: this broker joins as an additional one, and is given shards",
		"node.id", c.NodeID, "etcd.initial.cluster", c.EtcdInitialCluster,
		"if that is a typing error", fmt.Sprintf("run `thermocline broker drain %d`, stop it, empty its data.dir and start it with the right number", c.NodeID))
	return nil
}

// memberTLS is how the embedded etcd is spoken to.
func (p *parts) memberTLS() embedded.TLS {
	t := embedded.TLS{Server: p.certs.ForBrokers(), Client: p.certs.ToBrokers()}
	t.Pair, t.Authorities, t.Names = p.certs.EtcdFiles()
	return t
}

// connectEtcd opens an etcd that runs elsewhere. With a user it waits until that has logged in.
func (p *parts) connectEtcd(ctx context.Context, c *config.Config, log *slog.Logger) (s *etcdstore.Store, err error) {
	o := etcdstore.Config{
		Endpoints: c.EtcdEndpoints,
		TLS:       p.certs.ToEtcd(),
		Prefix:    c.Get("etcd.prefix"),
		Username:  c.Get("etcd.username"),
	}

	if file := c.Get("etcd.password.file"); file != "" {
		password, err := vfs.ReadSecret(file)
		if err != nil {
			return nil, fmt.Errorf("etcd.password.file: %w", err)
		}

		o.Password = text.Secret(password)
		if o.Password == "" {
			return nil, errors.New("etcd.password.file: the file is empty")
		}
	}

	err = metadata.Retry(ctx, log, func(context.Context) (err error) {
		s, err = etcdstore.Open(o)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("etcd.endpoints: %w", err)
	}
	return s, nil
}
