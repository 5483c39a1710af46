package main

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// Without an epoch nothing tells that there was no restore, and a trim that guesses may delete too much.
func TestAPartitionOfAnUnknownEpochMayHaveSkips(t *testing.T) {
	for epoch, want := range map[int32]bool{-1: false, 0: true} {
		if got := neverRestored(kadm.ListedOffset{LeaderEpoch: epoch}); got != want {
			t.Errorf("epoch %d: expected that it was never restored: %v", epoch, want)
		}
	}
}
