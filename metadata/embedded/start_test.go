package embedded

import (
	"errors"
	"testing"

	"go.etcd.io/etcd/server/v3/embed"
)

// A member that the others have taken out stops itself. Its client listener then reports an error
// too, and whichever of the two is seen first, the member must join again as a new one.
func TestMemberThatStopsBeforeItServesCountsAsRemoved(t *testing.T) {
	for range 8 {
		s := &Server{c: Config{DataDir: t.TempDir(), ClientAddr: "127.0.0.1:0",
			InitialCluster: map[string]string{"etcd1": "127.0.0.1:1", "etcd2": "127.0.0.1:2"}}}
		if err := s.c.normalize(); err != nil {
			t.Fatal(err)
		}
		ec, err := s.c.embed()
		if err != nil {
			t.Fatal(err)
		}
		e, err := embed.StartEtcd(ec)
		if err != nil {
			t.Fatal(err)
		}
		e.Server.HardStop()
		err = s.settle(t.Context(), e)
		e.Close()
		if !errors.Is(err, errRemoved) {
			t.Fatalf("expected %q, found %q", errRemoved, err)
		}
	}
}
