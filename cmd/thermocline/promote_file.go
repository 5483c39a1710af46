package main

import (
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"thermocline/cmd/config"
	"thermocline/ingest/archive"
	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// warnOfFile compares the broker of --config with those of the old site.
func (p *promoting) warnOfFile(plan *restore.Plan, say func(format string, args ...any)) {
	if p.file == "" {
		return
	}

	// A promotion needs only the store of that file, and the broker may get more settings from its flags.
	c, err := config.Load(p.file, os.LookupEnv, nil)
	if err != nil {
		say("WARNING: a broker would not start with %s alone: %v", p.file, err)
	}

	warnOfSameID(&c, plan.Brokers, say)

	kept, _ := metadata.UndercutDefaults(archive.Rows(plan.Cut), c.Values()) // The brokers report rows that cannot be read.
	for _, name := range slices.Sorted(maps.Keys(kept)) {
		say("WARNING: %s would remove records that the old site keeps. If its broker runs 0.4.0 or later, and is among the first cluster.brokers to start, it sets %s=%s for the cluster. Else mend the file first. "+
			"`thermocline cluster config` changes that.", p.file, name, kept[name])
	}
}

// warnOfSameID tells if a broker has the id of one of the old site, at another address.
// librdkafka before 2.16 keeps its coordinator's address for as long as that has the same id.
func warnOfSameID(c *config.Config, old []*metadata.Broker, say func(format string, args ...any)) {
	for _, b := range old {
		address := net.JoinHostPort(b.KafkaHost, strconv.Itoa(int(b.KafkaPort)))
		advertised := c.AdvertisedListeners + "," + c.Get("listeners") + ","

		if int32(b.ID) == c.NodeID && !strings.Contains(advertised, "://"+address+",") {
			say("WARNING: both sites have a broker %d. Consumers of librdkafka before 2.16 keep its old address, and stop within a minute. "+
				"Restart them after the promotion, unless this site gets other ids before it: see \"What clients need\" in docs/second-site.md", b.ID)
		}
	}
}

// warnOfSnapshots names the tables that keep their snapshots for longer than the default. No copy has those.
func warnOfSnapshots(topics []*metadata.Topic, say func(format string, args ...any)) {
	usual := settings.TableOf(nil).SnapshotAge

	var names []string
	for _, t := range topics {
		if table := settings.TableOf(t.Config); table.Enabled() && table.SnapshotAge > usual {
			names = append(names, t.Name)
		}
	}

	if len(names) > 0 {
		say("WARNING: time travel begins anew here. Only the old store has the earlier snapshots of these tables, so keep it as it is while you need them: %s",
			strings.Join(names, ", "))
	}
}
