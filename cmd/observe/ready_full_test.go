package observe

import (
	"testing"

	"thermocline/wal"
	"thermocline/wal/shard"
)

func TestAReplicaWithoutRoomMayForgetItsLeaderForAMoment(t *testing.T) {
	for name, c := range map[string]struct {
		log           wal.Usage
		recent, unled bool
	}{
		"a full volume":            {wal.Usage{Max: 100, VolumeFull: true}, true, false},
		"a full log":               {wal.Usage{Max: 100, Used: 99}, true, false},
		"room, and an election":    {wal.Usage{Max: 100}, true, true},
		"no room, and long silent": {wal.Usage{Max: 100, VolumeFull: true}, false, true},
	} {
		if hearsNoLeader(shard.Leadership{Electing: c.recent}, c.log) != c.unled {
			t.Errorf("%s: expected no leader: %v", name, c.unled)
		}
	}
}
