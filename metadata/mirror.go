package metadata

import (
	"strconv"
	"strings"

	"thermocline/metadata/settings"
)

// Mirrored tells whether the topic follows one of another cluster: until it is cut over,
// it takes copies of that one's batches, and nothing from producers.
func (t *Topic) Mirrored() bool { return t.Config[settings.MirrorOf] != "" }

// EpochBase is what a partition adds to its shard's Raft term to form its leader epoch.
func (t *Topic) EpochBase(partition int32) int32 {
	if base, moved := t.Bases[partition]; moved {
		return base
	}
	return FirstEpochBase(t.Config)
}

// FirstEpochBase is the epoch base with which the partitions of a topic with this config
// are made. Epochs below it are those of the cluster that the topic was mirrored from.
func FirstEpochBase(config map[string]string) int32 {
	text, ok := config[settings.EpochBase]
	if !ok {
		return 0
	}
	base, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 32) // checked when it was set
	return int32(base)
}
