package move

import (
	"slices"
	"testing"

	"thermocline/metadata"
)

func TestAnExchangeWaitsForTheMovesThatRelieve(t *testing.T) {
	// Each broker leads the shard of its number. Shard 1 has partitions for 2 and 3, and 2 may have one for 3.
	shards := []*metadata.Shard{{ID: 1, Home: 1}, {ID: 2, Home: 2}, {ID: 3, Home: 3}}
	growth := map[int32]metadata.ShardID{0: 2, 1: 3, 2: 3}

	for name, tc := range map[string]struct {
		wanted   map[int32]metadata.ShardID
		resting  map[metadata.ShardID]rest
		expected []metadata.ShardID
	}{
		"the other one gives too": {growth, nil, []metadata.ShardID{3}},
		"both only take":          {map[int32]metadata.ShardID{0: 2, 1: 3}, nil, []metadata.ShardID{2, 3}},
		"all give":                {map[int32]metadata.ShardID{0: 2, 1: 3, 2: 3, 3: 1}, nil, []metadata.ShardID{2, 3}},
		"the relief has failed":   {growth, map[metadata.ShardID]rest{3: {}}, []metadata.ShardID{2, 3}},
	} {
		topic := &metadata.Topic{Shards: []metadata.ShardID{1, 1, 2, 3}, Wanted: tc.wanted}
		if found := reliefFirst([]metadata.ShardID{2, 3}, shards, []*metadata.Topic{topic}, tc.resting); !slices.Equal(found, tc.expected) {
			t.Errorf("%s: expected the targets %v, found %v", name, tc.expected, found)
		}
	}
}
