package ingest

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/wire"
	"thermocline/metadata"
)

// ElectLeaders v0-2.
//
// v1 adds the type: preferred (0), or unclean (1), which is never needed, since
// only a replica with all acknowledged records can lead. A preferred election
// moves the partition's shard to its home: at once when this broker leads it,
// else the balancer of its leader does so within half a minute, and the answer
// waits for it. Null topics mean all; then what needs no election is left out.
func electLeadersAPI(s *topicHandler) wire.API {
	return wire.Handle(wire.API{Key: 43, Name: "ElectLeaders", Max: 2}, kmsg.NewPtrElectLeadersRequest, s.handleElectLeaders)
}

const (
	electPreferred = 0
	electUnclean   = 1
	// electPoll is the pause between looks at who leads.
	electPoll = 10 * time.Millisecond
)

func (s *topicHandler) handleElectLeaders(r *wire.Request, req *kmsg.ElectLeadersRequest) {
	r.GoFor(adminWait(req.TimeoutMillis), func(ctx context.Context) {
		resp := kmsg.NewPtrElectLeadersResponse()
		topics := req.Topics
		no := denied(r, acl.Alter, acl.Cluster)
		if topics == nil && no == nil {
			topics = s.allPartitions()
		}
		e := election{srv: s, kind: req.ElectionType, moved: map[metadata.ShardID]error{}}
		if resp.ErrorCode = code(no); no == nil && e.kind != electPreferred && e.kind != electUnclean {
			resp.ErrorCode = kerr.InvalidRequest.Code
		}
		if no == nil {
			e.judge(topics)
		}
		for i := range topics {
			rt := kmsg.NewElectLeadersResponseTopic()
			rt.Topic = topics[i].Topic
			for _, p := range topics[i].Partitions {
				err := no
				if err == nil {
					err = e.elect(ctx, rt.Topic, p)
				}
				if req.Topics == nil && code(err) == kerr.ElectionNotNeeded.Code {
					continue
				}
				rp := kmsg.NewElectLeadersResponseTopicPartition()
				rp.Partition, rp.ErrorCode, rp.ErrorMessage = p, code(err), message(err)
				rt.Partitions = append(rt.Partitions, rp)
			}
			resp.Topics = append(resp.Topics, rt)
		}
		r.Finish(resp)
	})
}

// allPartitions names every partition.
func (s *topicHandler) allPartitions() []kmsg.ElectLeadersRequestTopic {
	var out []kmsg.ElectLeadersRequestTopic
	for _, row := range s.sortedTopics() {
		t := kmsg.NewElectLeadersRequestTopic()
		t.Topic = row.Name
		for p := range row.Shards {
			t.Partitions = append(t.Partitions, int32(p))
		}
		out = append(out, t)
	}
	return out
}

// election is one request's work; each shard is moved once.
type election struct {
	srv   *topicHandler
	kind  int8
	moved map[metadata.ShardID]error
	// before is the placement when the request came.
	before *backend.Placement
}

// judge notes who leads now. While the request waits for one shard, the balancer may bring others home.
func (e *election) judge(topics []kmsg.ElectLeadersRequestTopic) {
	e.before = backend.NewPlacement(e.srv.cluster)
	for _, t := range topics {
		for _, p := range t.Partitions {
			if id, err := e.srv.shardOf(t.Topic, p); err == nil {
				e.before.Of(id)
			}
		}
	}
}

func (e *election) elect(ctx context.Context, topic string, p int32) error {
	if e.kind != electPreferred && e.kind != electUnclean {
		return refuse(kerr.InvalidRequest, fmt.Sprintf("election type is %d: write 0 (preferred) or 1 (unclean)", e.kind))
	}
	id, err := e.srv.shardOf(topic, p)
	if err != nil {
		return err
	}
	err, done := e.moved[id]
	if !done {
		err = e.shard(ctx, id)
		e.moved[id] = err
	}
	return err
}

// shard brings one shard's leadership home.
func (e *election) shard(ctx context.Context, id metadata.ShardID) error {
	at := e.before.Of(id)
	now := backend.NewPlacement(e.srv.cluster).Of(id)
	switch {
	case e.kind == electUnclean && at.Leader >= 0:
		return e.notNeeded(id, "the partition has a leader")
	case e.kind == electUnclean:
		return refuse(kerr.EligibleLeadersNotAvailable, "the partition's replicas elect among themselves once a majority of them is there")
	case len(at.Replicas) == 0:
		return refuse(kerr.PreferredLeaderNotAvailable, "the partition is not placed yet")
	case at.Leader == at.Replicas[0]:
		return e.notNeeded(id, "the preferred replica leads already")
	case !slices.Contains(now.InSync, at.Replicas[0]):
		return refuse(kerr.PreferredLeaderNotAvailable, fmt.Sprintf("broker %d, the preferred replica, is down or not in sync", at.Replicas[0]))
	}
	return e.move(ctx, id, metadata.BrokerID(at.Replicas[0]))
}

// notNeeded says so, unless the leader may have died.
func (e *election) notNeeded(id metadata.ShardID, why string) error {
	at := e.before.Of(id)
	noMajority := 2*len(at.Offline) >= len(at.Listed)

	if noMajority || e.hearsNoLeader(id) {
		return refuse(kerr.RequestTimedOut, "this broker cannot tell whether the partition's last leader still leads: see `thermocline status`")
	}
	return refuse(kerr.ElectionNotNeeded, why)
}

// hearsNoLeader asks the replica here, if there is one. Without etcd, the placement still names a leader that has died.
func (e *election) hearsNoLeader(id metadata.ShardID) bool {
	own, ok := e.srv.Replicas.Replica(id)
	if !ok {
		view, tells := e.srv.cluster.(interface{ Outdated() bool })
		return tells && view.Outdated()
	}

	l := own.Leadership()
	return !l.Ready && l.Leader == 0
}

// move asks for the hand-over and waits until it has happened.
func (e *election) move(ctx context.Context, id metadata.ShardID, to metadata.BrokerID) error {
	tick := time.NewTicker(electPoll)
	defer tick.Stop()
	for first := true; ; first = false {
		if row, ok := e.srv.cluster.Shard(id); ok {
			to = row.Home // A drain may change it meanwhile.
		}
		if leader, _, ok := e.srv.cluster.Leader(id); ok && leader == to {
			return nil
		}
		if first {
			e.srv.changes.TransferLeader(id, to)
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
			return refuse(kerr.RequestTimedOut, fmt.Sprintf("broker %d does not lead yet", to))
		}
	}
}
