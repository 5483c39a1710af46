package etcd_test

import (
	"context"
	"fmt"
	"testing"

	"thermocline/metadata"
	"thermocline/metadata/etcd"
)

// Whichever endpoints hang with their connections open, no call fails while one responds, a
// watch misses nothing, and a lease outlives its TTL.
func TestHungEndpointsAreAvoided(t *testing.T) {
	t.Parallel() // mostly waiting
	ctx, cancel := context.WithTimeout(t.Context(), bound)
	defer cancel()
	srv := server(t, t.TempDir(), "127.0.0.1:0")
	t.Cleanup(closing(t, srv))
	var links []*link
	var endpoints []string
	for range 3 {
		k := newLink(t, srv.Endpoint())
		links, endpoints = append(links, k), append(endpoints, k.l.Addr().String())
	}
	s, err := etcd.Open(etcd.Config{Endpoints: endpoints})
	must(t, err)
	defer closing(t, s)()
	lease, err := s.Lease(ctx, metadata.DefaultLeaseTTL)
	must(t, err)
	after, err := s.Commit(ctx, metadata.Txn{Writes: []metadata.Write{{Key: "live", Value: []byte("1"), Lease: lease.ID}}})
	must(t, err)
	changes := s.Watch(ctx, "", after)
	for i, sound := range links {
		for _, k := range links {
			k.hung.Store(k != sound)
		}
		if i > 0 {
			sound.Cut(true) // its connection has lost bytes
			sound.Cut(false)
		}
		key := fmt.Sprint("row", i)
		_, err := s.Commit(ctx, metadata.Txn{Writes: []metadata.Write{{Key: key, Value: []byte("1")}}})
		must(t, err)
		if c := <-changes; len(c.Changes) != 1 || c.Changes[0].Row.Key != key {
			t.Fatalf("expected the watch to deliver %s, found %+v", key, c)
		}
	}
	// A younger lease that nobody renews ends after the store's would have.
	unrenewed, err := srv.Client().Grant(ctx, int64(metadata.DefaultLeaseTTL.Seconds())+1)
	must(t, err)
	_, err = s.Commit(ctx, metadata.Txn{Writes: []metadata.Write{{Key: "other", Value: []byte("1"), Lease: metadata.LeaseID(unrenewed.ID)}}})
	must(t, err)
	<-changes
	links[2].hung.Store(true)
	links[0].hung.Store(false)
	links[0].Cut(true)
	links[0].Cut(false)
	if c := <-changes; len(c.Changes) != 1 || c.Changes[0].Row.Key != "other" {
		t.Errorf("expected only the lease that nobody renews to lapse, found %+v", c)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
