package survey

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
)

// Nobody leads a shard for a moment while it changes its leader. That must not look like an outage.
func TestASurveyWaitsForALeaderChange(t *testing.T) {
	for name, c := range map[string]struct {
		trio       trio
		leaderless time.Duration
		wantRounds int
		wantLeader metadata.BrokerID
	}{
		"the shard has a leader":    {wantRounds: 1, wantLeader: 1},
		"its leader is changing":    {leaderless: 200 * time.Millisecond, wantRounds: 2, wantLeader: 1},
		"it stays without a leader": {leaderless: time.Minute, wantRounds: 2, wantLeader: metadata.NoBroker},
		// A second round could wait for that broker's timeout again.
		"a broker is unreachable": {trio: trio{refused: link{1, 3}}, leaderless: time.Minute, wantRounds: 1, wantLeader: metadata.NoBroker},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				station := c.trio.start(t)
				asLeader, began, rounds := station.o.Report(), time.Now(), 0
				station.o.Report = func() Report {
					rounds++
					if time.Since(began) < c.leaderless {
						return Report{}
					}
					return asLeader
				}

				if leader := station.Cluster().Shards[0].Leader; leader != c.wantLeader || rounds != c.wantRounds {
					t.Errorf("expected leader %d after %d rounds, found %d after %d", c.wantLeader, c.wantRounds, leader, rounds)
				}
			})
		})
	}
}
