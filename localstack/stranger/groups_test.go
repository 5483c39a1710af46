//go:build loads

package stranger_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/localstack/faults"
	"thermocline/metadata"
)

// TestMadeUpGroups fills the room of a shard's coordinators with commits of 4 MB. The
// stranger is refused in the end, and a group of the same slot goes on.
func TestMadeUpGroups(t *testing.T) {
	s := newScene(t)
	victim := s.group("victim")
	slot := metadata.CoordinatorSlot(victim, metadata.CoordinatorSlots)
	var small, large kadm.Offsets
	small.Add(kadm.Offset{Topic: topic, At: 7, LeaderEpoch: -1})
	for p := range int32(1000) {
		large.Add(kadm.Offset{Topic: wide, Partition: p, LeaderEpoch: -1, Metadata: strings.Repeat("m", 4096)})
	}
	s.watched(func() {
		for i, taken := 0, 0; ; i++ {
			name := fmt.Sprint("made-up-", i)
			if metadata.CoordinatorSlot(name, metadata.CoordinatorSlots) != slot {
				continue
			}
			full := !s.fits(name, large)
			if !s.fits(victim, small) {
				t.Errorf("after %d large commits another group's is refused", taken)
			}
			if full || taken == 80 {
				if !full || taken < 32 {
					t.Errorf("expected room for most of 256 MiB and no more, found that %d commits were taken", taken)
				}
				return
			}
			taken++
		}
	})
}

// fits commits offsets, and tells whether there was room for them.
func (s *scene) fits(group string, offsets kadm.Offsets) (room bool) {
	must(s.t, faults.Until(s.ctx, "a commit is taken or refused", func() error {
		err := kadm.NewClient(s.client).CommitAllOffsets(s.ctx, group, offsets)
		if room = err == nil; errors.Is(err, kerr.InvalidCommitOffsetSize) {
			return nil
		}
		return err
	}))
	return room
}
