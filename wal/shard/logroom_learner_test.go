package shard

import "testing"

func TestALearnersFullVolumeRefusesNoRecords(t *testing.T) {
	room := logRoom{o: &Options{HeartbeatTicks: 1}, at: &standing{}}
	room.told(2, volumeFullBit)

	if asVoter, asLearner := room.tooManyFull(nil), room.tooManyFull([]uint64{2}); !asVoter || asLearner {
		t.Errorf("expected a refusal only for a voter, found %v for it and %v for a learner", asVoter, asLearner)
	}
}

func TestALearnerGetsNoVoteWhileItsVolumeIsFull(t *testing.T) {
	c := newTestCluster(t, 3, func(o *Options) { o.SnapshotMinBytes = 1 })
	leader, learner := c.leader(), c.add(9)
	c.start(learner)
	learner.core.SetLoad(Load{VolumeFull: true})

	for range 2 * pauseAfterTicks {
		leader.core.Approach(c.order)
		c.settle()
		c.tick(1)

		if !accepts(leader.core) {
			t.Fatal("intake pauses for a learner that cannot be promoted")
		}
	}
	if set := leader.core.ConfState(); len(set.GetLearners()) != 1 {
		t.Fatalf("expected a learner, found %v", set)
	}

	learner.core.SetLoad(Load{})
	c.approach(c.order...)
}

func TestRoomIsBelievedFromTheSecondReportOn(t *testing.T) {
	room := logRoom{at: &standing{}}

	for reports := range 4 {
		if found := room.toldRoom(2); found != (reports >= 2) {
			t.Errorf("after %d reports: found room: %v", reports, found)
		}
		room.at.tick++
		room.told(2, 0)
	}
}
