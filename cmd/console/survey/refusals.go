package survey

import (
	"fmt"
	"slices"
	"strings"

	"thermocline/metadata"
)

// VolumeFull is part of a broker's remark on a full volume. Older releases have the same words.
const VolumeFull = "is full: this broker accepts no records"

// judgeVolumes finds the shards that refuse records, by the rule of their leaders: its
// own volume is full, or those of half of the replicas that it hears.
func judgeVolumes(c *Cluster) {
	var full []metadata.BrokerID
	for _, b := range c.Brokers {
		if slices.ContainsFunc(b.Remarks, func(remark string) bool { return strings.Contains(remark, VolumeFull) }) {
			full = append(full, b.ID)
		}
	}
	if len(full) == 0 {
		return
	}

	var refusing []metadata.ShardID
	for _, s := range c.Shards {
		heard := slices.DeleteFunc(brokersOf(s), c.missing)
		withRoom := slices.DeleteFunc(slices.Clone(heard), func(id metadata.BrokerID) bool { return slices.Contains(full, id) })
		if s.Leader != metadata.NoBroker && (slices.Contains(full, s.Leader) || 2*len(withRoom) <= len(heard)) {
			refusing = append(refusing, s.ID)
		}
	}

	if len(refusing) > 0 {
		c.find(Critical, "brokers", fmt.Sprintf("writes are refused in %s, for lack of room on the volumes", named("shard", refusing)),
			fmt.Sprintf("Make room in the data directory's volume on %s. Writes then resume by themselves.", named("broker", full)))
	}
}

// judgeMinInsync finds the shards that have fewer replicas in sync than one of their topics demands.
// As in a produce request, no demand is above the replicas that a shard should have.
func judgeMinInsync(c *Cluster, replicas int) {
	var short []metadata.ShardID
	for _, s := range c.Shards {
		if s.Copies > 0 && s.Copies < min(s.highestMinInsync, replicas) {
			short = append(short, s.ID)
		}
	}

	if len(short) > 0 {
		c.find(Critical, "brokers", fmt.Sprintf("fewer replicas are in sync in %s than a topic's min.insync.replicas: it refuses acks=all there", named("shard", short)),
			"Start the brokers that are down, make room on full volumes, or lower that setting. A replica that is behind catches up by itself.")
	}
}
