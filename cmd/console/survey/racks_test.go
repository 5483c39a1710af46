package survey

import (
	"slices"
	"strings"
	"testing"

	"thermocline/metadata"
	"thermocline/metadata/membership"
)

func TestARackThatMustNotFailIsNamed(t *testing.T) {
	const (
		shardInA = "The loss of rack a would leave shard 1 without a majority."
		etcdInA  = "The loss of rack a would leave the embedded etcd without a majority."
	)
	type ids = []metadata.BrokerID

	for _, tc := range []struct {
		racks       string // of the brokers from 1 on; - is none, and x marks one that is away
		shard, etcd ids
		want        []string
	}{
		{"a a b c", ids{1, 2, 3}, ids{1, 2, 3}, []string{shardInA, etcdInA}},
		{"a a b c", ids{1, 3, 4}, ids{1, 2, 3}, []string{etcdInA}},
		{"a a b c", ids{1, 2, 4}, nil, []string{shardInA}},
		{"a a b c", ids{1, 3, 4}, ids{2, 3, 4}, nil},
		{"a a b c", ids{1}, ids{1}, nil},
		{"a a b b", ids{1, 2, 3}, ids{1, 2, 3}, nil},
		{"a a b cx", ids{1, 2, 3}, ids{1, 2, 3}, nil},
		{"a a b -", ids{1, 2, 3}, ids{1, 2, 3}, nil},
		{"- - -", ids{1, 2, 3}, ids{1, 2, 3}, nil},
		{"a", ids{1}, ids{1}, nil},
	} {
		c := &Cluster{Shards: []Shard{{ID: 1}}}
		for i, word := range strings.Fields(tc.racks) {
			b := Broker{ID: metadata.BrokerID(i + 1), Rack: strings.Trim(word, "-x"), State: Ready}
			if strings.HasSuffix(word, "x") {
				b.State = Away
			}
			c.Brokers = append(c.Brokers, b)
		}
		for _, id := range tc.shard {
			c.Shards[0].Replicas = append(c.Shards[0].Replicas, Replica{Broker: id})
		}
		for _, id := range tc.etcd {
			c.etcdMembers = append(c.etcdMembers, membership.Member{Broker: id})
		}

		c.judge(len(tc.shard))

		var found []string
		for _, f := range c.Findings {
			if strings.Contains(f.What, "rack") && f.Grave() {
				found = append(found, f.What)
			}
		}
		if !slices.Equal(found, tc.want) {
			t.Errorf("%+v: found %q", tc, found)
		}
	}
}
