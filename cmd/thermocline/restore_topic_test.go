package main

import (
	"errors"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/metadata/settings"
)

// The epoch base is how `mirror` tells a topic that has been cut over.
func TestOnlyATopicThatWasCutOverReturnsWithItsEpochBase(t *testing.T) {
	for state, want := range map[string][]string{
		settings.MirrorOf:    {"retention.ms"},
		settings.MirrorEnded: {"retention.ms", settings.EpochBase},
	} {
		configs := configsToReturn(map[string]string{"retention.ms": "1", settings.EpochBase: "1000", state: "1"})
		if found := slices.Sorted(maps.Keys(configs)); !slices.Equal(found, want) {
			t.Errorf("with %s: expected %q, found %q", state, want, found)
		}
	}
}

func TestARestoreOfATopicNoticesOtherProducers(t *testing.T) {
	for name, c := range map[string]struct {
		offsets  []int64
		isShared bool
	}{"alone": {[]int64{5, 6}, false}, "before": {[]int64{6, 7}, true}, "between": {[]int64{5, 7}, true}} {
		for _, isCompacted := range []bool{false, true} {
			back := &returned{moves: map[int32]*offsetMove{}, ends: map[int32]kadm.ListedOffset{0: {Offset: 5}}, isCompacted: isCompacted}
			for old, offset := range c.offsets {
				back.note(&kgo.Record{Offset: offset}, int64(old), nil)
			}

			if back.isShared != c.isShared || errors.Is(back.failure(), errOvertaken) != (c.isShared && isCompacted) {
				t.Errorf("%s, compacted = %t: found another producer = %t, and %v", name, isCompacted, back.isShared, back.failure())
			}
		}
	}
}

func TestARestoreOfATopicFailsBeyondItsRetentionBytes(t *testing.T) {
	back := &returned{moves: map[int32]*offsetMove{}, bytes: map[int32]int64{}, counted: make(chan struct{}, 1)}
	for offset := range int64(2) {
		back.note(&kgo.Record{Partition: 3, Offset: offset}, offset, nil)
		go back.OnProduceBatchWritten(kgo.BrokerMetadata{}, "t", 3, kgo.ProduceBatchMetrics{NumRecords: 1, CompressedBytes: 1000})
	}
	back.awaitCounts()

	for _, c := range []struct {
		policy, limit string
		fails         bool
	}{{"delete", "2000", true}, {"delete", "3000", false}, {"delete", "-1", false}, {"compact", "2000", false}} {
		err := back.checkSize("t", map[string]string{"cleanup.policy": c.policy, "retention.bytes": c.limit})
		if (err != nil) != c.fails {
			t.Errorf("%+v: found %v", c, err)
		}
	}
}
