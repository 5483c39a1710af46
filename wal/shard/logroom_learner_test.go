package shard

import "testing"

func TestALearnersFullVolumeRefusesNoRecords(t *testing.T) {
	room := logRoom{o: &Options{HeartbeatTicks: 1}, at: &standing{}}
	room.told(2, volumeFullBit)

	if asVoter, asLearner := room.tooManyFull(nil), room.tooManyFull([]uint64{2}); !asVoter || asLearner {
		t.Errorf("expected a refusal only for a voter, found %v for it and %v for a learner", asVoter, asLearner)
	}
}
