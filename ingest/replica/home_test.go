package replica

import (
	"fmt"
	"testing"

	"thermocline/wal/shard"
)

func TestAStoppingBrokerSpreadsItsShards(t *testing.T) {
	inSync := func(id shard.ReplicaID) bool { return id != 4 }

	given := inheritances{}
	var heirs []shard.ReplicaID
	for _, followers := range [][]shard.ReplicaID{{1, 2}, {1, 2}, nil, {1, 4}, {1, 2}, {4}} {
		heirs = append(heirs, given.next(followers, inSync))
	}

	if want := "[1 2 0 1 2 0]"; fmt.Sprint(heirs) != want {
		t.Errorf("expected %s, found %v", want, heirs)
	}
}
