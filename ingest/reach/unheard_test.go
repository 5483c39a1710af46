package reach

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
)

func TestAnUnheardLeaderCountsWhileItConfirms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var led, requests atomic.Int32
		u := UnheardLeaders{Ask: func(ctx context.Context, _ metadata.ReplicaID, _ []byte) ([]byte, error) {
			requests.Add(1)
			if led.Load() == 0 {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return LeadersResponse([]metadata.LeaderHint{{Shard: metadata.ShardID(led.Load())}}), nil
		}}
		expect := func(when string, leads int32, after time.Duration, want bool) {
			t.Helper()
			led.Store(leads)
			<-time.After(after)
			if u.Leads(t.Context(), 2, 7) != want {
				t.Errorf("%s: expected %v", when, want)
			}
		}

		expect("not asked yet", 7, 0, false)
		expect("a slow client's retry", 7, askFor/2, true)
		expect("it leads another shard", 8, 2*round, false)

		expect("nobody has needed it", 7, time.Hour, false)
		if n := requests.Load(); n > int32(2*askFor/round) {
			t.Errorf("expected that the requests end, found %d", n)
		}

		expect("it is asked anew", 7, round/2, true)
		expect("it hangs", 0, confirmedFor, false)
	})
}

func TestAnUnheardLeaderInDemandCountsUntilARequestFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var gone atomic.Bool
		u := UnheardLeaders{Ask: func(context.Context, metadata.ReplicaID, []byte) ([]byte, error) {
			if gone.Load() {
				return nil, context.DeadlineExceeded
			}
			return LeadersResponse([]metadata.LeaderHint{{Shard: 7}}), nil
		}}

		u.Leads(t.Context(), 2, 7)
		for i := range 4 {
			<-time.After(askFor / 2)
			if !u.Leads(t.Context(), 2, 7) {
				t.Errorf("retry %d: expected that the leader counts", i)
			}
		}

		gone.Store(true)
		<-time.After(2 * round)
		if u.Leads(t.Context(), 2, 7) {
			t.Error("a leader that is gone still counts")
		}
	})
}
