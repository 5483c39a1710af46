package embedded_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"thermocline/cmd/certs"
	"thermocline/cmd/config"
	"thermocline/metadata/embedded"
)

func brokersTLS(t *testing.T) embedded.TLS {
	t.Helper()
	dir, err := certs.Init(t.TempDir(), certs.DefaultValidity, "localhost")
	if err != nil {
		t.Fatal(err)
	}
	c, err := config.Load("", func(string) (string, bool) { return "", false }, map[string]string{
		"certs.dir": dir.BrokerDir("localhost"), "node.id": "1", "etcd.endpoints": "in-process", "store.url": "memory:unused",
	})
	if err != nil {
		t.Fatal(err)
	}
	keeper, err := certs.Open(&c, slog.New(slog.DiscardHandler))
	if err != nil || keeper == nil {
		t.Fatalf("expected certificates, found %v (%v)", keeper, err)
	}
	t.Cleanup(keeper.Close)
	tls := embedded.TLS{Server: keeper.ForBrokers(), Client: keeper.ToBrokers()}
	tls.Pair, tls.Authorities, tls.Names = keeper.EtcdFiles()
	return tls
}

// etcd's database follows its log by up to a second, so after a crash it may lack members that
// have just joined. The log then names them as they were reached before.
func TestURLsChangeWhileTheDatabasesLackMembers(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*testing.T, *trio){
		"addresses": func(t *testing.T, c *trio) { c.addrs = freePorts(t, 6) },
		"scheme":    func(t *testing.T, c *trio) { c.tls = brokersTLS(t) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, c := bounded(t), newTrio(t)
			database := func(i int) string { return filepath.Join(c.member(i).DataDir, "member/snap/db") }
			alone := c.member(0)
			alone.InitialCluster = map[string]string{"m1": c.addrs[0]}
			serves(ctx, t, start(ctx, t, alone))
			early, err := os.ReadFile(database(0))
			serves(ctx, t, c.startAll(ctx, t)...)
			for i := range 3 {
				err = errors.Join(err, os.WriteFile(database(i), early, 0o600))
			}
			if err != nil {
				t.Fatal(err)
			}
			change(t, c)
			serves(ctx, t, c.startAll(ctx, t)...)
		})
	}
}

// etcd keeps a refused change in its log, and at each start takes the URL from it without storing it.
func TestMembersElectAfterARefusedURL(t *testing.T) {
	t.Parallel()
	ctx, c := bounded(t), newTrio(t)
	all := c.startAll(ctx, t)
	known := members(ctx, t, all[0])
	answered(ctx, t, func(ctx context.Context) (refused bool, _ error) {
		_, err := all[0].Client().MemberUpdate(ctx, known[0].ID, known[1].PeerURLs)
		if errors.Is(err, rpctypes.ErrPeerURLExist) {
			return true, nil
		}
		return false, fmt.Errorf("expected a refusal of another member's URL, found %w", err)
	})
	serves(ctx, t, all...)
	serves(ctx, t, c.startAll(ctx, t)...)
}
