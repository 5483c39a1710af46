package embedded

import (
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

func TestNoMemberJoinsWhileTwoNamesHaveOneAddress(t *testing.T) {
	c := &Config{Name: "etcd3", InitialCluster: map[string]string{"etcd3": "127.0.0.1:3"}}

	for first, refused := range map[string]bool{
		"localhost:1":     false,
		"localhost:2":     true,
		"localhost:3":     true,
		"gone..invalid:3": false, // No name server is asked for a name with an empty label.
	} {
		members := []*pb.Member{
			{Name: "etcd1", PeerURLs: []string{"http://" + first}},
			{Name: "etcd2", PeerURLs: []string{"http://127.0.0.1:2"}},
			{Name: "etcd3", PeerURLs: []string{"http://localhost:3"}}, // whose place this one takes
		}
		if err := c.checkDistinct(t.Context(), members); (err != nil) != refused {
			t.Errorf("member 1 at %s: expected a refusal: %v, found %v", first, refused, err)
		}
	}
}
