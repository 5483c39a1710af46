package fetch

import (
	"cmp"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/ingest/reader"
	"thermocline/metadata"
)

// location is one partition as a pass has found it. All that is planned for the partition comes
// from this one View, so an upload that finishes meanwhile changes nothing.
type location struct {
	backend.Target // as far as it was found
	request        *partitionRequest
	position       int            // in the selection
	view           partition.View // valid if err is nil
	err            error
	// resubscribe is set if the partition is no longer where the fetch subscribed to it.
	resubscribe bool
}

// locations yields the partitions of a fetch one at a time: a session may have 200,000 of
// them, and a View is large.
type locations struct {
	selection
	topics  topicFinder
	report  leaderReport
	yielded int
}

// locate starts a pass over the selected partitions.
func (h *Handler) locate(req *request, selected selection, report leaderReport) locations {
	return locations{selection: selected, topics: topicFinder{partitions: h.o.Partitions, req: req}, report: report}
}

// next locates the next partition, and returns false after the last.
func (l *locations) next(loc *location) bool {
	if l.yielded == len(l.partitions) {
		return false
	}

	at := (l.first + l.yielded) % len(l.partitions)
	l.yielded++
	p := l.partitions[at]
	loc.Target = backend.Target{}
	loc.request = p
	loc.position = at
	loc.resubscribe = false

	topic, err := l.topics.find(p.topic)
	if err != nil {
		loc.err = err
		return true
	}

	loc.resubscribe = p.subscribed != subscription{topic: topic.ID, shard: topic.ShardOf(p.partition)}
	if l.report.views != nil {
		loc.err = l.report.locate(topic, l.topics.req.version, loc)
	} else {
		loc.err = locateReplica(l.topics.partitions, topic, l.topics.req.version, loc)
	}
	return true
}

// topicFinder finds the topics that a client may read, once for adjacent partitions. It lives
// for one pass, so that a revoked right ends sessions and long polls too.
type topicFinder struct {
	partitions *backend.Partitions
	req        *request

	known bool // whether the following hold the last result
	key   topicKey
	topic *metadata.Topic
	err   error
}

func (f *topicFinder) find(key topicKey) (*metadata.Topic, error) {
	if f.req.impostor {
		return nil, kerr.TopicAuthorizationFailed
	}
	if !f.known || f.key != key {
		f.known, f.key = true, key
		f.topic, f.err = f.partitions.TopicFor(f.req.wire, acl.Read, key.name, key.id, f.req.version >= topicIDVersion)
	}
	return f.topic, f.err
}

// locateReplica takes the View from this broker's replica.
func locateReplica(partitions *backend.Partitions, topic *metadata.Topic, version int16, loc *location) (err error) {
	if loc.Target, err = partitions.Locate(topic, loc.request.partition); err != nil {
		return err
	}

	if !mayServe(partitions.Cluster, &loc.Target, version) {
		return kerr.NotLeaderForPartition
	}

	var found bool
	if loc.view, found = loc.Replica.State().View(loc.Key); !found {
		// Only a leader knows that the partition does not exist. A follower may be behind.
		return cmp.Or(loc.Leads(), loc.Missing())
	}
	return nil
}

// mayServe tells whether a replica serves a client of the given version. A leader does, even one
// that has just been elected. A follower does only while it keeps up with a leader, and a failed
// replica never: their clients would wait for records in vain.
func mayServe(cluster backend.Cluster, t *backend.Target, version int16) bool {
	l := t.Replica.Leadership()
	keepsUp := l.Leader != 0 && !l.Behind
	switch {
	case l.Ready, keepsUp && version >= followerVersion:
		return true
	case t.Replica.Failed() != nil:
		return false
	}

	leader, _, known := cluster.Leader(t.Shard)
	return known && leader == cluster.Self()
}

// Leaders tells a broker without shards what partitions have in the store.
type Leaders interface {
	// Look returns what their leaders say now, each by its place; nil where none has
	// answered. A partition that is not there yet has an empty View.
	Look(ctx context.Context, places []reader.Place) []*partition.View
}

// leaderReport has the Views that a reader got from the leaders. It is the zero value on a broker
// with replicas.
type leaderReport struct {
	views map[*partitionRequest]*partition.View
	asked time.Time
}

// askLeaders asks for the Views of all selected partitions at once, if this broker is a reader.
func (h *Handler) askLeaders(req *request, selected selection) leaderReport {
	if h.o.Leaders == nil {
		return leaderReport{}
	}

	report := leaderReport{views: make(map[*partitionRequest]*partition.View, len(selected.partitions)), asked: time.Now()}
	topics := topicFinder{partitions: h.o.Partitions, req: req}
	var asked []*partitionRequest
	var places []reader.Place

	visit := reader.Arrived
	if req.conn.servedLately(req.began) {
		visit = reader.Served
	}

	for _, p := range selected.partitions {
		topic, err := topics.find(p.topic)
		if err != nil {
			continue
		}
		t, err := backend.TargetOf(topic, p.partition)
		if err != nil {
			continue
		}

		place := reader.Place{Shard: t.Shard, Key: t.Key, EpochBase: topic.EpochBase(p.partition), From: -1}
		if req.committed {
			place.From = max(p.offset, 0)
		}
		if hasDrift(topic) && !h.visits.Refused(t.Key, p.offset, req.began) {
			place.Visit, place.Offset = visit, p.offset
		}

		asked = append(asked, p)
		places = append(places, place)
	}

	for i, v := range h.o.Leaders.Look(req.ctx, places) {
		report.views[asked[i]] = v
	}
	return report
}

func (r leaderReport) stale() bool { return r.views != nil && time.Since(r.asked) > maxReportAge }

// locate takes the View from the report.
func (r leaderReport) locate(topic *metadata.Topic, version int16, loc *location) (err error) {
	if loc.Target, err = backend.TargetOf(topic, loc.request.partition); err != nil {
		return err
	}

	v := r.views[loc.request]
	if v == nil || v.Key != loc.Key || version < followerVersion {
		return kerr.NotLeaderForPartition
	}
	loc.view = *v
	return nil
}
