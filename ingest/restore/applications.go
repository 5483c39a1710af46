package restore

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"thermocline/ingest/group"
	"thermocline/ingest/journal"
	"thermocline/ingest/partition"
	"thermocline/ingest/txn"
	"thermocline/metadata"
)

// This file warns of applications that have acted on commits which do not return.

// warnOfDeletedInput names the groups that return to records which somebody has deleted on purpose.
//
// Kafka Streams commits offset 300 of a repartition topic, and deletes what lies before. If its group returns at 76, it
// never processes 76 to 299 again, although their results may be lost. Such records often go before their upload.
func warnOfDeletedInput(p *Plan, o *Options) {
	starts := map[namedPartition]int64{}
	for key, v := range servedPartitions(p) {
		if v.Config["retention.ms"] == "-1" || strings.HasSuffix(v.Topic, "-repartition") {
			starts[namedPartition{v.Topic, key.Partition}] = v.LogStart
		}
	}

	behind := map[string]group.Position{}
	eachOffset(p, func(c group.Position, _ int64) {
		if c.Offset >= 0 && c.Offset < starts[namedPartition{c.Topic, c.Partition}] {
			behind[c.Group] = c
		}
	})

	for _, name := range slices.Sorted(maps.Keys(behind)) {
		c := behind[name]
		o.Say("WARNING: group %q returns to records that were deleted, such as %s/%d offsets %d to %d. Their results may be missing. "+
			"Reset the application only if its input still has its whole history, since that deletes its state: see \"Kafka Streams\" in docs/recovery.md",
			name, c.Topic, c.Partition, c.Offset, starts[namedPartition{c.Topic, c.Partition}]-1)
	}
}

// statefulLibraries keep their state on local disks, and in changelog topics with such names.
var statefulLibraries = []struct{ name, prefix, suffix, stateSetting string }{
	{name: "Kafka Streams", suffix: "-changelog", stateSetting: "state.dir"},
	{name: "Quix Streams", prefix: "changelog__", stateSetting: "state_dir"},
}

// warnOfLocalState is for applications that cannot tell that their stores are ahead of their changelogs.
func warnOfLocalState(p *Plan, o *Options) {
	for _, library := range statefulLibraries {
		isChangelog := func(t *metadata.Topic) bool {
			return strings.HasPrefix(t.Name, library.prefix) && strings.HasSuffix(t.Name, library.suffix)
		}

		if at := slices.IndexFunc(p.Topics, isChangelog); at >= 0 {
			o.Say("WARNING: %s looks like a topic of %s. Before such applications use a restored or promoted cluster, "+
				"stop all instances and delete their %s, or they count records twice", p.Topics[at].Name, library.name, library.stateSetting)
		}
	}
}

// warnOfOpenTransactions names the transactions that a plan is about to abort.
//
// Flink commits a transaction only after the checkpoint that counts it as written. If it is aborted between the two,
// the job goes on without those records.
func warnOfOpenTransactions(p *Plan, o *Options) {
	const mostNames = 10
	if o.rehearsal {
		return
	}

	var ids []string
	read := func(slot uint32, records iter.Seq2[string, []byte]) []partition.CoordinatorRecord {
		if slot < journal.FirstTransactions {
			return nil
		}
		for key, value := range records {
			if id, open := txn.Ongoing(key, value); open {
				ids = append(ids, id)
			}
		}
		return nil
	}
	for _, s := range p.Shards {
		s.State.EachSlot(read)
	}
	if len(ids) == 0 {
		return
	}

	slices.Sort(ids)
	o.Say("WARNING: open transactions are aborted (%d, such as %q). Some applications, such as Flink and Spring Kafka, do not write those records again: "+
		"see \"What clients need\" in docs/second-site.md", len(ids), ids[:min(len(ids), mostNames)])
}

// warnOfCachedSchemaIDs is for a copy, which may lack the newest schemas. Serializers never ask for an id twice.
func warnOfCachedSchemaIDs(p *Plan, o *Options) {
	if p.Copy != nil && p.Copy.Schemas > 0 {
		o.Say("WARNING: schemas that were registered after the copy are lost. Restart the producers that use the registry before they reach this site, " +
			"or they may write records that cannot be decoded: see \"After a sudden failover\" in docs/schemas.md")
	}
}

// warnOfLateCommits names the groups whose commits may have outlived the results that came before them.
//
// A job writes a result at 12:00:05, and commits its input at 12:00:06. If the group's shard has stored a snapshot at
// 12:00:10, and the result's shard has last uploaded at 12:00:00, the commit returns without the result.
func warnOfLateCommits(p *Plan, o *Options) {
	const namesPerLine = 10

	// Nothing tells these groups once the cluster runs again, so none is left out.
	words := "WARNING: the groups %q return with commits that may be later than the time until which the records are complete. " +
		"If one writes results to this cluster, some may be missing, unless it commits its offsets in the same transactions. Set it back before it runs: see \"Consumers after a loss\" in docs/recovery.md"
	for names := range slices.Chunk(groupsActiveAfter(p, safeCommitsUntil(p)), namesPerLine) {
		o.Say(words, names)
		words = "WARNING: the same holds for the groups %q"
	}
}

// safeCommitsUntil is the time of the last commit that cannot follow a lost record, in Unix ms.
// A commit can come in the millisecond of its result, and another broker's clock may date it.
func safeCommitsUntil(p *Plan) int64 {
	until := p.CompleteUntil.UnixMilli()
	for _, s := range p.Shards {
		for _, lost := range s.Lost {
			until = min(until, lost.WrittenUnixMilli-clocksDifferMilli)
		}
	}
	return until
}

// groupsActiveAfter returns the sorted names of the groups that may have committed or acknowledged after a time.
func groupsActiveAfter(p *Plan, unixMilli int64) []string {
	active := map[string]bool{}
	eachOffset(p, func(c group.Position, committedUnixMilli int64) {
		if committedUnixMilli > unixMilli {
			active[c.Group] = true
		}
	})

	// A share group's acknowledgements have no time of their own.
	for _, s := range p.Shards {
		if s.lastEntry <= unixMilli {
			continue
		}
		for _, shares := range partition.SharesIn(s.State) {
			for _, share := range shares {
				active[share.Group] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(active))
}

// eachOffset calls fn with all that applications' groups have committed, and when.
func eachOffset(p *Plan, fn func(c group.Position, committedUnixMilli int64)) {
	read := func(_ uint32, records iter.Seq2[string, []byte]) []partition.CoordinatorRecord {
		for key, value := range records {
			offset, isOffset := group.ReadPosition(key, value)
			if isOffset && !strings.HasPrefix(offset.Group, metadata.MirrorNotesPrefix) {
				fn(offset, group.CommitTime(value))
			}
		}
		return nil
	}

	for _, s := range p.Shards {
		s.State.EachSlot(read)
	}
}
