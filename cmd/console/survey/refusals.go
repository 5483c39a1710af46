package survey

import (
	"fmt"
	"slices"
	"strings"

	"thermocline/metadata"
)

// VolumeFull is part of a broker's remark on a full volume. Older releases have the same words.
const VolumeFull = "is full: this broker accepts no records"

func (b *Broker) hasFullVolume() bool {
	return slices.ContainsFunc(b.Remarks, func(remark string) bool { return strings.Contains(remark, VolumeFull) })
}

// judgeVolumes finds the shards that refuse records. An older leader does not tell, so its rule
// is applied here: its own volume is full, or those of half of the replicas that it hears.
func judgeVolumes(c *Cluster) {
	var full []metadata.BrokerID
	for _, b := range c.Brokers {
		if b.hasFullVolume() {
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
		older := s.Leader != metadata.NoBroker && s.Copies == 0
		if s.VolumesFull || older && (slices.Contains(full, s.Leader) || 2*len(withRoom) <= len(heard)) {
			refusing = append(refusing, s.ID)
		}
	}

	if len(refusing) > 0 {
		c.find(Critical, "brokers", fmt.Sprintf("writes are refused in %s, for lack of room on the volumes", named("shard", refusing)),
			fmt.Sprintf("Make room in the data directory's volume on %s. Writes then resume by themselves.", named("broker", full)))
	}
}

// judgeMinInsync finds the shards that have fewer replicas in sync than one of their topics demands.
func judgeMinInsync(c *Cluster) {
	var short []metadata.ShardID
	for _, s := range c.Shards {
		copies := s.Copies
		if following := s.othersInSync(metadata.NoBroker); copies == 0 && following > 0 { // an older leader
			copies = max(following, len(s.Replicas)/2+1)
		}

		if copies > 0 && copies < s.highestMinInsync {
			short = append(short, s.ID)
		}
	}

	if len(short) > 0 {
		c.find(Critical, "brokers", fmt.Sprintf("fewer replicas are in sync in %s than a topic's min.insync.replicas: it refuses acks=all there", named("shard", short)),
			"Start the brokers that are down, make room on full volumes, or lower that setting. A replica that is behind catches up by itself."+c.rejoinAdvice())
	}
}

// rejoinAdvice explains a replica that has caught up, and still does not count.
func (c *Cluster) rejoinAdvice() string {
	if len(c.Store.FailsFor) == 0 && !slices.ContainsFunc(c.Brokers, findsBucketFull) {
		return ""
	}
	return " It may not count as in sync again before the object store takes writes."
}

// judgeLogRoom finds a log that slows producers down, or stops them.
func (c *Cluster) judgeLogRoom(b *Broker) {
	const remedy = "Records arrive faster than they are uploaded: check the store, or raise `wal.max.bytes`."

	used := float64(b.Log.Used) / float64(max(b.Log.Max, 1))
	what := fmt.Sprintf("the log of broker %d is %.0f %% full: producers are slowed down", b.ID, 100*used)

	switch {
	case b.hasFullVolume(): // That has its own finding, and leaders do not wait for such a log.
	case used >= refusedFrom:
		c.find(Critical, "store", what+" or refused", remedy)
	case used >= throttledFrom:
		c.find(Warning, "store", what, remedy)
	}
}
