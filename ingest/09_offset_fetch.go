package ingest

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/wire"
)

// OffsetFetch v1-10.
//
// v8 asks for many groups (KIP-709), v9 with member and epoch (KIP-848), v10
// names topics by id. A group or an offset that is not known is offset -1
// without an error. Versions before 8 become a request of one group here.
//
// A group that is named several times is answered once, each of its partitions
// too, and the whole answer is bounded (maxGroupsAnswer).
func offsetFetchAPI(s *groupHandler) wire.API {
	return wire.Handle(wire.API{Key: 9, Name: "OffsetFetch", Min: 1, Max: 10, EntryBytes: 1024}, kmsg.NewPtrOffsetFetchRequest, s.handleOffsetFetch)
}

func (s *groupHandler) handleOffsetFetch(r *wire.Request, req *kmsg.OffsetFetchRequest) {
	if !takeTurn(r) {
		return
	}
	groups := req.Groups
	if r.Version < 8 {
		groups = []kmsg.OffsetFetchRequestGroup{oldFetchGroup(req)}
	}
	if len(groups) > maxGroupsPerRequest {
		r.Abort(tooMany("groups", len(groups), maxGroupsPerRequest))
		return
	}
	seen := make(map[string]bool, len(groups))
	groups = slices.DeleteFunc(groups, func(g kmsg.OffsetFetchRequestGroup) bool {
		again := seen[g.Group]
		seen[g.Group] = true
		return again
	})
	size := answerSize{to: r}
	answers := make([]kmsg.OffsetFetchResponseGroup, len(groups))
	stop := abortWithConnection(r)
	left := newCountdown(len(groups), func() {
		stop()
		finishGroup(r, offsetsAnswer(r.Version, answers))
	})
	for i := range groups {
		s.fetchOffsets(r, &groups[i], req.RequireStable, func(g kmsg.OffsetFetchResponseGroup) {
			if !size.add(sizeOfOffsets(&g)) {
				g = kmsg.OffsetFetchResponseGroup{Group: g.Group, ErrorCode: kerr.InvalidRequest.Code}
			}
			answers[i] = g
			left.one()
		})
	}
}

// oldFetchGroup is the one group of a request before v8. Null topics ask for
// all from v2 on; v1 has no null.
func oldFetchGroup(req *kmsg.OffsetFetchRequest) kmsg.OffsetFetchRequestGroup {
	g := kmsg.NewOffsetFetchRequestGroup()
	g.Group = req.Group
	if req.Topics != nil || req.Version < 2 {
		g.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
	}
	for i := range req.Topics {
		t := kmsg.NewOffsetFetchRequestGroupTopic()
		t.Topic, t.Partitions = req.Topics[i].Topic, req.Topics[i].Partitions
		g.Topics = append(g.Topics, t)
	}
	return g
}

// fetchOffsets asks one group's coordinator. Topics whose id is not known, or that
// the client may not see, are answered beside what the coordinator says.
func (s *groupHandler) fetchOffsets(r *wire.Request, g *kmsg.OffsetFetchRequestGroup, stable bool, answer func(kmsg.OffsetFetchResponseGroup)) {
	asked, unknown := s.nameFetched(r, g)
	one := kmsg.NewPtrOffsetFetchRequest()
	one.Group, one.RequireStable = g.Group, stable
	one.Groups = []kmsg.OffsetFetchRequestGroup{asked}
	s.callGroup(r, g.Group, one, func(from kmsg.Response, k *kerr.Error) {
		out := kmsg.NewOffsetFetchResponseGroup()
		out.Group = g.Group
		if k != nil {
			out.ErrorCode = k.Code
			if r.Version < 2 { // no field for the group's error: each partition says it
				out.Topics = fetchErrors(g.Topics, k)
			}
			answer(out)
			return
		}
		out = from.(*kmsg.OffsetFetchResponse).Groups[0]
		out.Topics = slices.DeleteFunc(out.Topics, func(t kmsg.OffsetFetchResponseGroupTopic) bool { return hidden(r, t.Topic) })
		if r.Version >= 10 {
			out.Topics = s.identifyFetched(out.Topics)
		}
		if out.ErrorCode == 0 { // or it stands for all
			out.Topics = append(out.Topics, unknown...)
		}
		answer(out)
	})
}

// nameFetched fills in the names of topics that are named by id.
func (s *groupHandler) nameFetched(r *wire.Request, g *kmsg.OffsetFetchRequestGroup) (asked kmsg.OffsetFetchRequestGroup, unknown []kmsg.OffsetFetchResponseGroupTopic) {
	asked = *g
	if g.Topics == nil {
		return asked, nil
	}
	asked.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
	for _, t := range g.Topics {
		row, err := s.TopicFor(r, acl.Describe, t.Topic, t.TopicID, r.Version >= 10)
		if err == nil {
			t.Topic = row.Name
		} else if !errors.Is(err, kerr.UnknownTopicOrPartition) { // offsets may outlive their topic
			unknown = append(unknown, fetchErrors([]kmsg.OffsetFetchRequestGroupTopic{t}, kafkaerr.Of(err))...)
			continue
		}
		asked.Topics = append(asked.Topics, t)
	}
	return asked, unknown
}

// identifyFetched fills in the ids of named topics; one that has been deleted
// has none, and is left out.
func (s *groupHandler) identifyFetched(topics []kmsg.OffsetFetchResponseGroupTopic) []kmsg.OffsetFetchResponseGroupTopic {
	out := topics[:0]
	for _, t := range topics {
		row, ok := s.cluster.TopicByName(t.Topic)
		if !ok {
			continue
		}
		t.TopicID = row.ID
		out = append(out, t)
	}
	return out
}

func fetchErrors(topics []kmsg.OffsetFetchRequestGroupTopic, k *kerr.Error) []kmsg.OffsetFetchResponseGroupTopic {
	var out []kmsg.OffsetFetchResponseGroupTopic
	for _, t := range topics {
		to := kmsg.NewOffsetFetchResponseGroupTopic()
		to.Topic, to.TopicID = t.Topic, t.TopicID
		for _, p := range t.Partitions {
			tp := kmsg.NewOffsetFetchResponseGroupTopicPartition()
			tp.Partition, tp.Offset, tp.Metadata, tp.ErrorCode = p, -1, new(string), k.Code
			to.Partitions = append(to.Partitions, tp)
		}
		out = append(out, to)
	}
	return out
}

// sizeOfOffsets is about what a group's offsets take in the answer.
func sizeOfOffsets(g *kmsg.OffsetFetchResponseGroup) int {
	n := 0
	for i := range g.Topics {
		t := &g.Topics[i]
		n += 32 + len(t.Topic) + 32*len(t.Partitions)
		for j := range t.Partitions {
			if m := t.Partitions[j].Metadata; m != nil {
				n += len(*m)
			}
		}
	}
	return n
}

// offsetsAnswer joins the groups' answers in the version's layout.
func offsetsAnswer(version int16, groups []kmsg.OffsetFetchResponseGroup) kmsg.Response {
	resp := kmsg.NewPtrOffsetFetchResponse()
	if version >= 8 {
		resp.Groups = groups
		return resp
	}
	resp.ErrorCode = groups[0].ErrorCode
	for _, t := range groups[0].Topics {
		to := kmsg.NewOffsetFetchResponseTopic()
		to.Topic = t.Topic
		for _, p := range t.Partitions {
			to.Partitions = append(to.Partitions, kmsg.OffsetFetchResponseTopicPartition{
				Partition: p.Partition, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: p.Metadata, ErrorCode: p.ErrorCode,
			})
		}
		resp.Topics = append(resp.Topics, to)
	}
	return resp
}
