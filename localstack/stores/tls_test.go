//go:build stores

package stores

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"thermocline/localstack/faults"
	"thermocline/localstack/ports"
	"thermocline/localstack/processes"
	"thermocline/tiering/object"
)

// secureSite is a MinIO that speaks TLS, with an authority of its own.
type secureSite struct {
	*processes.Process
	addr, authority, keys string
}

func (s secureSite) url(prefix, authority string) string {
	return fmt.Sprintf("minio://%s/events/%s?secure=true&credentials=%s&ca=%s", s.addr, prefix, s.keys, authority)
}

func startSecure(t *testing.T) secureSite {
	server, err := Find(t.Context(), "minio")
	must(t, err)
	port, err := ports.Take(1)
	must(t, err)

	dir, ctx := t.TempDir(), within(t)
	s := secureSite{addr: fmt.Sprint("127.0.0.1:", port), keys: site{}.keys(t, "", "")}
	s.authority = writeCertificates(t, filepath.Join(dir, "bucket-certs"))
	s.Process, err = processes.RunStore(ctx, server, dir, s.addr)
	must(t, err)
	t.Cleanup(func() { must(t, s.Kill()) })

	buckets, _ := object.As[object.Buckets](open(t, s.url("", s.authority)))
	must(t, faults.Until(ctx, "the bucket is made", func() error { return buckets.CreateBucket(ctx) }))
	return s
}

// writeCertificates makes an authority, and with it MinIO's certificate. It returns the authority's file.
func writeCertificates(t *testing.T, dir string) string {
	write := func(name, kind string, der []byte, err error) {
		must(t, errors.Join(err, os.MkdirAll(dir, 0o700)))
		must(t, os.WriteFile(filepath.Join(dir, name), pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
	}
	newKey := func() *ecdsa.PrivateKey {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		must(t, err)
		return key
	}

	until := time.Now().Add(time.Hour)
	authorityKey, serverKey := newKey(), newKey()
	authority := &x509.Certificate{Subject: pkix.Name{CommonName: newName()}, NotAfter: until, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}
	server := &x509.Certificate{Subject: pkix.Name{CommonName: "store"}, NotAfter: until, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}

	der, err := x509.CreateCertificate(rand.Reader, authority, authority, authorityKey.Public(), authorityKey)
	write("authority.pem", "CERTIFICATE", der, err)
	der, err = x509.CreateCertificate(rand.Reader, server, authority, serverKey.Public(), authorityKey)
	write("public.crt", "CERTIFICATE", der, err)
	der, err = x509.MarshalPKCS8PrivateKey(serverKey)
	write("private.key", "PRIVATE KEY", der, err)

	return filepath.Join(dir, "authority.pem")
}

// TestTwoAuthorities copies and moves between two stores whose certificates come from different authorities.
func TestTwoAuthorities(t *testing.T) {
	first, second := startSecure(t), startSecure(t)
	from, backup, next := first.url("prod", first.authority), second.url("backup", second.authority), second.url("prod", second.authority)

	c := startCluster(t, 1, map[string]string{"store.url": from, "store.next.url": next, "restore.age.ms": "1s"})
	servers := "--bootstrap-server=" + strings.Join(c.Bootstrap(), ",")
	run(t, "topic", "create", "kept", "expiring", servers)
	written := produce(t, c, 1000)
	run(t, "topic", "roll", "kept", "--wait", servers)

	// The source's authority does not count for the destination.
	said, err := processes.Command(within(t), binary, "store", "copy", "--from", from, "--to", second.url("backup", first.authority))
	must(t, contains(fmt.Sprint(said, err), "the destination", "certificate"))

	must(t, faults.Until(within(t), "the copy has the topic", func() error {
		run(t, "store", "copy", "--from", from, "--to", backup)
		said, err = processes.Command(within(t), binary, "replay", "kept", "--quiet", "--format", recordFormat, "--store", backup)
		return err
	}))
	same(t, "replayed from the copy", written, said)

	t.Log(run(t, "store", "move", "--from", from, "--to", next, "--http", c.HTTP(0)))

	// The copier is told of the move, and goes on from the new store.
	said, err = processes.Command(within(t), binary, "store", "copy", "--from", from, "--to", backup)
	must(t, contains(fmt.Sprint(said, err), "is outdated"))
	run(t, "store", "copy", "--from", next, "--to", backup)

	must(t, errors.Join(first.Kill(), c.Brokers[0].Stop(), faults.Restart(within(t), c, 0)))
	same(t, "consumed after the move", written, run(t, "consume", "kept", "--until-end", "--quiet", "--format", recordFormat, servers))
}
