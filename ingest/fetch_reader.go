package ingest

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/partition"
	"thermocline/ingest/reader"
	"thermocline/metadata"
)

// Leaders tells a broker without shards what partitions have in the store.
type Leaders interface {
	// Look returns what their leaders say now, each by its place; nil where none has
	// answered. A partition that is not there yet has an empty View.
	Look(ctx context.Context, places []reader.Place) []*partition.View
}

// lookedLongAgo is how old the leaders' word may be when an answer leaves: a fetch may
// have waited for the store.
const lookedLongAgo = time.Second

// leadersWord is what leaders have said of the partitions of one fetch.
type leadersWord struct {
	views map[*fetchPart]*partition.View
	at    time.Time // when they were asked
}

// askLeaders asks for the bounds of all partitions at once; it does nothing where this
// broker has replicas of its own to look at.
func (plan *fetchPlan) askLeaders() {
	leaders := plan.srv.cfg.Leaders
	if leaders == nil {
		return
	}
	word := leadersWord{views: make(map[*fetchPart]*partition.View, len(plan.parts)), at: time.Now()}
	var parts []*fetchPart
	var places []reader.Place
	for _, p := range plan.parts {
		row, err := plan.topic(p)
		if err == nil && p.partition >= 0 && int(p.partition) < len(row.Shards) {
			place := reader.Place{Shard: row.Shards[p.partition], Key: partition.Key{Topic: row.ID, Partition: p.partition}, From: -1}
			place.EpochBase = row.EpochBase(p.partition)
			if plan.ask.committed {
				place.From = max(p.offset, 0)
			}
			parts, places = append(parts, p), append(places, place)
		}
	}
	for i, v := range leaders.Look(plan.ctx, places) {
		word.views[parts[i]] = v
	}
	plan.word = word
}

// refresh looks once more if the leaders' word has become old: records may have been
// deleted since.
func (plan *fetchPlan) refresh() {
	if plan.srv.cfg.Leaders != nil && time.Since(plan.word.at) > lookedLongAgo {
		plan.askLeaders()
		plan.look(true)
	}
}

// locateStored is locate on a broker without shards.
func (plan *fetchPlan) locateStored(f *fetched, row *metadata.Topic, v *partition.View) error {
	p := f.part.partition
	if p < 0 || int(p) >= len(row.Shards) {
		return kerr.UnknownTopicOrPartition
	}
	f.where.target = target{row: row, key: partition.Key{Topic: row.ID, Partition: p}, shard: row.Shards[p]}
	said := plan.word.views[f.part]
	if said == nil || said.Key != f.where.key || plan.ask.version < followerFetch {
		return kerr.NotLeaderForPartition
	}
	*v = *said
	return nil
}

// storedBounds is bounds on a broker without shards: it has what is in the store. For
// the tail, and for all that is to be refused, it sends the consumer back to the
// leader, whose word counts.
func (plan *fetchPlan) storedBounds(f *fetched, v *partition.View) error {
	if v.Manifest != nil {
		f.hw, f.lso, f.logStart, f.committed = v.HW, v.LSO, v.LogStart, plan.ask.committed
	}
	f.where.upTo = v.HW
	if f.committed {
		f.where.upTo = v.LSO
	}
	// Where a transaction is open, too, the leader knows when there is more.
	if offset := f.part.offset; checkEpoch(f.part.leaderEpoch, v) == nil && offset >= v.LogStart && offset < min(v.TieredEnd, f.where.upTo) && !plan.handsOver(f) {
		return nil
	}
	leader, _, ok := plan.srv.cluster.Leader(f.where.shard)
	if !ok {
		return kerr.NotLeaderForPartition
	}
	f.preferred = int32(leader)
	return nil
}

// toReader sends a consumer that reads from the store to the reader in its rack, if
// there is one: from a leader, and from a follower too. Who comes back is served here.
func (plan *fetchPlan) toReader(f *fetched, v *partition.View) bool {
	if plan.ask.rack == "" || plan.ask.version < followerFetch || f.part.offset >= min(v.TieredEnd, f.where.upTo) {
		return false
	}
	id, ok := plan.readerOf(f)
	if !ok || !plan.srv.cluster.SendsTo(id) || !plan.sent.away(f.where.key, f.part.offset, int32(id), plan.began, sentAgain) {
		return false
	}
	f.preferred = int32(id)
	return true
}

// handsOver tells that a reader gives a partition up, since others have come or gone. Left
// alone, consumers would stay for many minutes, and a new reader have nothing to do.
func (plan *fetchPlan) handsOver(f *fetched) bool {
	id, ok := plan.readerOf(f)
	return ok && plan.sent.handOver(f.where.key, f.part.offset, int32(plan.srv.cluster.Self()), int32(id), plan.began)
}

// readerOf is the partition's reader in the consumer's rack, if that has any.
func (plan *fetchPlan) readerOf(f *fetched) (metadata.BrokerID, bool) {
	ids := make([]metadata.BrokerID, 0, 32) // on the stack
	for i := range plan.live {
		if b := &plan.live[i]; b.Reader && plan.inRack(b) {
			ids = append(ids, b.ID)
		}
	}
	if len(ids) == 0 {
		return 0, false
	}
	return ids[readerTurn(f.where.row, f.part.partition, len(ids))], true
}

// inRack tells whether a broker is in the consumer's rack, and has its listener.
func (plan *fetchPlan) inRack(b *metadata.Broker) bool {
	_, listens := b.On(plan.r.Listener())
	return listens && b.Rack == plan.ask.rack
}
