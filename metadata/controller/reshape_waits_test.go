package controller

import (
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

func TestLoadsGetTimeToSettleAfterPartitionsHaveMoved(t *testing.T) {
	now := time.Unix(1e9, 0)
	office, c := &Controller{c: Config{Now: func() time.Time { return now }}}, grown(t, brokers(3), 3)
	expect := func(when string, moved bool, topics ...*metadata.Topic) {
		t.Helper()
		if g, _ := office.goal(c, topics, &Wishes{}); g.moved != moved {
			t.Errorf("%s: expected loads that are unsettled: %v", when, moved)
		}
	}

	expect("before a move", false)
	expect("during it", true, &metadata.Topic{Wanted: map[int32]metadata.ShardID{0: 2}})

	now = now.Add(growthSettles / 2)
	expect("soon after it", true)

	now = now.Add(growthSettles)
	expect("long after it", false)
}

func TestTheNumbersOfLeadersAreEvenedWhileLoadsSettle(t *testing.T) {
	c, goal := grown(t, brokers(3), 3), evenGoal
	c.Shards[0].Home = c.Shards[0].Home%3 + 1
	goal.moved = true

	if steps, _ := Plan(c, goal); len(steps) != 1 || steps[0].Action != MoveLeader {
		t.Errorf("the brokers lead 1, 2 and 3 shards: expected one leader to move, found %+v", steps)
	}
}

func TestARequestWaitsLongerThanLeadersMeasure(t *testing.T) {
	g := newGrowing(t, 1, 3, 1, 6, evenLoad)
	c, now := g.cluster(3), time.Unix(1e9, 0)
	c.Balanced = metadata.Balanced{Shards: len(c.Shards), Pending: "now"}

	office := &Controller{c: Config{Now: func() time.Time { return now }}}
	givesUp := func(after time.Duration) bool {
		now = now.Add(after)
		_, ready := office.awaitLoads(c, g.topics)
		return ready
	}

	if givesUp(0) || givesUp(RequestMeasuresFor+time.Second) {
		t.Error("the leaders have got no time to tell what they have measured")
	}
	if !givesUp(loadsWait) {
		t.Error("expected an end of the wait for leaders that never tell")
	}
}

// A script that asks again after a time limit would never get its response.
func TestARequestDoesNotWaitForTheLoadsOfAnOlderRelease(t *testing.T) {
	for version, want := range map[string]bool{"0.3.0": true, "0.4.0": false} {
		g := newGrowing(t, 1, 3, 1, 6, evenLoad)
		c := g.cluster(3)
		c.Balanced = metadata.Balanced{Shards: len(c.Shards), Pending: "now"}
		c.Brokers[2].Version = version

		office := &Controller{c: Config{Now: func() time.Time { return time.Unix(1e9, 0) }}}
		if _, ready := office.awaitLoads(c, g.topics); ready != want {
			t.Errorf("beside %s: expected to go on at once: %v, found %v", version, want, ready)
		}
	}
}

func TestTheLoadsOfAnEarlierRequestAreNotReportedAsKnown(t *testing.T) {
	ctx, store := context20(t), memory.New()
	office := grownOffice(ctx, t, store, newGrowing(t, 1, 3, 1, 6, evenLoad))
	office.c.Wishes = func() Wishes { return Wishes{} }
	office.weighed.Store(&weighedRequest{request: "first"})

	for _, request := range []string{"first", "second"} {
		if err := metadata.WriteBalanced(ctx, store, office.fence, metadata.Balanced{Shards: 6, Request: request}); err != nil {
			t.Fatal(err)
		}
		waitFor(ctx, t, office.c.View, "the answer", func(c *metadata.Cluster) bool { return c.Balanced.Request == request })

		if known := office.Report().LoadsKnown; known != (request == "first") {
			t.Errorf("expected known loads only for the first request, found %v for the %s", known, request)
		}
	}
}
