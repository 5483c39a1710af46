package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"thermocline/cmd/config"
	"thermocline/metadata"
	etcdstore "thermocline/metadata/etcd"
	"thermocline/wal/vfs"
)

// connectEtcd opens an etcd that runs elsewhere. With a user it waits until that has logged in.
func (p *parts) connectEtcd(ctx context.Context, c *config.Config, endpoints []string, log *slog.Logger) (s *etcdstore.Store, err error) {
	o := etcdstore.Config{Endpoints: endpoints, TLS: p.certs.ToEtcd(), Prefix: c.Get("etcd.prefix"), Username: c.Get("etcd.username")}
	if file := c.Get("etcd.password.file"); file != "" {
		password, err := vfs.ReadSecret(file)
		if o.Password = strings.TrimRight(string(password), "\r\n"); err == nil && o.Password == "" {
			err = errors.New("the file is empty")
		}
		if err != nil {
			return nil, fmt.Errorf("etcd.password.file: %w", err)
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
