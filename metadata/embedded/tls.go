package embedded

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.uber.org/zap"
)

// TLS closes a member's two ports to all but brokers. The zero TLS leaves them plain.
type TLS struct {
	// Pair is a PEM file with key and certificate, read at each handshake; Authorities one
	// that is read at the start.
	Pair, Authorities string
	// Names: a broker's certificate is valid for one of them.
	Names []string
	// Server and Client say the same, for what is spoken beside etcd.
	Server, Client *tls.Config
}

// scheme begins the URLs of all members.
func (t *TLS) scheme() string {
	if t.Client != nil {
		return "https"
	}
	return "http"
}

// url is that of host:port, or of a URL with whatever scheme.
func (t *TLS) url(addr string) string { return t.scheme() + "://" + withoutScheme(addr) }

func withoutScheme(url string) string {
	return strings.TrimPrefix(strings.TrimPrefix(url, "http://"), "https://")
}

func (t *TLS) info() transport.TLSInfo {
	if t.Client == nil {
		return transport.TLSInfo{}
	}
	return transport.TLSInfo{
		CertFile: t.Pair, KeyFile: t.Pair, TrustedCAFile: t.Authorities, ClientCertAuth: true, AllowedHostnames: t.Names,
		SkipClientSANVerify: true, // the address that a peer comes from proves nothing, and NAT changes it
	}
}

func (t *TLS) httpClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: t.Client}}
}

func (t *TLS) dial(endpoints ...string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: t.Client, DialTimeout: askPeer, Logger: zap.NewNop()})
}

// schemeChanging is memory.Scheme from when the database is touched until the cluster's log
// has this member's new URL.
const schemeChanging = "changing"

// changeURLs lets a cluster that has run take up TLS, give it up, or move as a whole. Members dial
// the URLs in their databases, and only a majority can change those, which does not come about while
// each dials as before. So each changes its own copy before it begins, and
// says so through the log afterwards (readdress), for members that join later.
func (s *Server) changeURLs(ctx context.Context) error {
	m, t := s.memory, &s.c.TLS
	if !m.log {
		m.Scheme = t.scheme()
	}
	moved := s.c.newAddresses(ctx, m, s.hasMoved)
	s.hasMoved = s.hasMoved || len(moved) > 0
	if len(moved) == 0 && (m.Scheme == t.scheme() || m.Scheme == "" && t.Client == nil) {
		return nil
	}
	m.Scheme = schemeChanging
	if err := m.note(m.Step); err != nil {
		return err
	}
	db, err := bbolt.Open(filepath.Join(m.dir, dataDir, "snap", "db"), 0o600, &bbolt.Options{Timeout: askMajority})
	if err == nil {
		err = errors.Join(db.Update(func(tx *bbolt.Tx) error { return t.rewriteMembers(tx, moved) }), db.Close())
	}
	if err == nil {
		err = skipFormerURLs(m.dir)
	}
	if err != nil {
		return fmt.Errorf("etcd: changing the members' URLs: %w", err)
	}
	return nil
}

func (t *TLS) rewriteMembers(tx *bbolt.Tx, moved map[string]string) error {
	bucket, err := tx.CreateBucketIfNotExists(schema.Members.Name())
	if err != nil {
		return err
	}
	rows := map[string][]byte{}
	err = bucket.ForEach(func(id, row []byte) error {
		var m membership.Member
		if err := json.Unmarshal(row, &m); err != nil {
			return err
		}
		for i, u := range m.PeerURLs {
			m.PeerURLs[i] = t.url(cmp.Or(moved[m.Name], u))
		}
		rows[string(id)], err = json.Marshal(&m)
		return err
	})
	for id, row := range rows {
		err = errors.Join(err, bucket.Put([]byte(id), row))
	}
	return err
}
