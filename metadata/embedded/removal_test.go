package embedded

import (
	"context"
	"slices"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// The client of a member that has stopped is closed, and confirming a removal can take seconds.
func TestOtherMembersAreUsedWhileARemovalIsConfirmed(t *testing.T) {
	want := []string{"http://127.0.0.1:1"} // never dialled
	var used []string
	n := &Node{surveyed: peer{members: []remoteMember{{Name: "etcd2", ClientURLs: want}}}}
	n.c.Use = func(member *clientv3.Client, endpoints []string) {
		if member == nil {
			used = endpoints
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if n.confirmRemoval(ctx, &Server{memory: &memory{}}) || !slices.Equal(used, want) {
		t.Errorf("expected no confirmation and the endpoints %v in use, found %v", want, used)
	}
}
