package main

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

// Retention has left fewer offsets than were asked for.
func TestTheLastOffsetsBeginNoEarlierThanThePartition(t *testing.T) {
	starts := kadm.ListedOffsets{"t": {0: {Offset: 95}}}
	ends := kadm.ListedOffsets{"t": {0: {Offset: 100}}}

	if first, err := lastOffsetsOf(t.Context(), nil, "t", 10, starts, ends); err != nil || first[0] != 95 {
		t.Errorf("expected offset 95, found %v and the error %v", first, err)
	}
}
