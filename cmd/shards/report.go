package shards

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"thermocline/cmd/cli"
	"thermocline/ingest/survivor"
	"thermocline/metadata"
)

// fewPartitions are shown in a table; --output json has all.
const fewPartitions = 40

// report is a plan, as it is shown.
type report struct {
	Shards []rebuilt `json:"shards"`
	// MayLack are the partitions of shards that are not proven complete.
	MayLack   []partitionEnd `json:"may_lack,omitempty"`
	Elsewhere []elsewhere    `json:"elsewhere,omitempty"`
}

type rebuilt struct {
	Shard      metadata.ShardID `json:"shard"`
	Partitions int              `json:"partitions"`
	From       string           `json:"from"`
	Complete   bool             `json:"complete"`
	Doubt      string           `json:"doubt,omitempty"`
}

type partitionEnd struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from_offset"`
}

// elsewhere is a shard without a majority, of which other brokers have replicas.
type elsewhere struct {
	Shard   metadata.ShardID `json:"shard"`
	Brokers []int32          `json:"brokers"`
}

func newReport(p *survivor.Plan) *report {
	r := &report{Shards: []rebuilt{}}
	for _, s := range p.Shards {
		one := rebuilt{Shard: s.Row.ID, From: "log", Complete: s.Doubt == "", Doubt: s.Doubt}
		if s.FromStore {
			one.From = "store"
		}
		for _, b := range s.Partitions() {
			if metadata.ReservedTopic(b.Topic) {
				continue
			}
			if one.Partitions++; !one.Complete {
				r.MayLack = append(r.MayLack, partitionEnd{b.Topic, b.Key.Partition, b.LogEnd})
			}
		}
		r.Shards = append(r.Shards, one)
	}
	slices.SortFunc(r.MayLack, func(a, b partitionEnd) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	for _, row := range p.Elsewhere {
		one := elsewhere{Shard: row.ID}
		for _, m := range slices.Concat(row.Replicas, row.Target()) {
			if !slices.Contains(one.Brokers, int32(m.Broker)) {
				one.Brokers = append(one.Brokers, int32(m.Broker))
			}
		}
		r.Elsewhere = append(r.Elsewhere, one)
	}
	return r
}

func (r *report) table(out io.Writer) error {
	for _, e := range r.Elsewhere {
		fmt.Fprintf(out, "Shard %d has no majority, and no complete replica here: once this broker runs again, do the same on one that is left of brokers %s.\n", e.Shard, cli.JoinInts(e.Brokers))
	}
	if len(r.Shards) == 0 {
		_, err := fmt.Fprintln(out, "No shard of this broker has lost its majority.")
		return err
	}
	w := cli.Table(out, "SHARD", "PARTITIONS", "FROM", "COMPLETE")
	complete := true
	for _, s := range r.Shards {
		verdict := "yes, proven"
		if !s.Complete {
			verdict, complete = "not proven: "+s.Doubt, false
		}
		fmt.Fprintf(w, "%d\t%d\t%s\t%s\n", s.Shard, s.Partitions, s.From, verdict)
	}
	if err := w.Flush(); err != nil || complete {
		return err
	}
	fmt.Fprint(out, "\nAcknowledged records may be missing from these offsets on, which new records will take.\n"+
		"So may the latest topics, offsets of groups, and parts of transactions.\n\n")
	w = cli.Table(out, "TOPIC", "PARTITION", "FROM OFFSET")
	for _, p := range r.MayLack[:min(len(r.MayLack), fewPartitions)] {
		fmt.Fprintf(w, "%s\t%d\t%d\n", p.Topic, p.Partition, p.From)
	}
	if more := len(r.MayLack) - fewPartitions; more > 0 {
		fmt.Fprintf(w, "and %d more, which --output json lists\n", more)
	}
	return w.Flush()
}
