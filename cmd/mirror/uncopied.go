package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata"
	"thermocline/wal/sleep"
)

// The source may have records and commits that a round does not find, although it is whole.

// checkLogEnds notes records above the source's high watermarks. With acks=1 they have been acknowledged.
func (m cuttingOver) checkLogEnds(ctx context.Context, s *survey) {
	var request kadm.OffsetForLeaderEpochRequest
	for _, t := range s.mirrors {
		for _, p := range t.from.Partitions {
			request.Add(t.name, p.Partition, p.LeaderEpoch)
		}
	}
	ends, failure := m.source.OffsetForLeaderEpoch(ctx, request)

	var untold []*pair
	for _, p := range s.pairs {
		end, listed := ends[p.from.topic][p.from.partition]
		if !listed {
			end.Err = cmp.Or(failure, errUnanswered)
		}

		// An old source, which has no topic ids, may not serve this request to clients. One that does answers -1
		// if it has not told its leader epoch, as before Kafka 2.1, or if the topic's message format has none.
		if lasts(end.Err) || !listed && p.from.id == (kadm.TopicID{}) || end.Err == nil && end.EndOffset < 0 {
			untold = append(untold, p)
		} else {
			s.checkLogEnd(p, end.EndOffset, end.Err)
		}
	}
	m.checkListedLogEnds(ctx, s, untold)
}

// debuggingReplica is the replica id for which Kafka lists the end of a log, and not its high watermark.
const debuggingReplica = -2

// checkListedLogEnds is checkLogEnds without leader epochs.
func (m cuttingOver) checkListedLogEnds(ctx context.Context, s *survey, pairs []*pair) {
	const latest = -1

	for some := range slices.Chunk(pairs, lanePartitions) {
		req := listOffsetsRequest(some, func(*pair) int64 { return latest })
		req.ReplicaID = debuggingReplica
		resp, failure := req.RequestWith(ctx, m.source.raw)

		for _, p := range some {
			end, err := kadm.ListedOffset{}, failure
			if failure == nil {
				end, err = p.listedIn(resp)
			}

			if lasts(err) {
				m.say.once("warning: the source does not tell whether it has records that are not replicated yet: %v", err)
			} else {
				s.checkLogEnd(p, end.Offset, err)
			}
		}
	}
}

// checkLogEnd takes the source's answer for one partition.
func (s *survey) checkLogEnd(p *pair, end int64, err error) {
	if !s.add(err, "the end of %v in the source", p) && end > p.to.end {
		s.add(fmt.Errorf("the offsets %d to %d cannot be read until its replicas have them: see to its in-sync replicas", p.to.end, end-1), "%v in the source", p)
	}
}

// checkPendingCommits notes offsets that a transaction has yet to commit. Its records may have been copied already.
func (c *cluster) checkPendingCommits(ctx context.Context, r *round) {
	if len(r.groups) > 0 && r.fromCoordinators > 0 {
		r.add(c.awaitUnseenCommits(ctx, r), "the groups' offsets in the source")
	}

	for some := range slices.Chunk(r.groups, namesAtOnce) {
		var names []string
		for _, g := range some {
			names = append(names, g.name)
		}
		stable := c.FetchManyOffsets(kadm.RequireStable(ctx), names...)

		for _, g := range some {
			for _, p := range g.positions {
				found, _ := stable[g.name].Fetched.Lookup(p.pair.from.topic, p.pair.from.partition)
				err := cmp.Or(stable[g.name].Err, found.Err)
				if err == nil && found.At != p.from.At {
					err = errors.New("it has just changed")
				}
				r.add(err, "the offset of group %q in %v in the source", g.name, p.pair)
			}
		}
	}
}

// stableOffsetsVersion is the first version of OffsetFetch that tells of pending commits: that of Kafka 2.5.
const stableOffsetsVersion = 7

// awaitUnseenCommits is for a Kafka that cannot tell of pending commits. It gives the transactions that are open now in
// the groups' partitions of __consumer_offsets a moment to end. Later ones are of other groups: these have stopped.
func (c *cluster) awaitUnseenCommits(ctx context.Context, r *round) error {
	versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, c.raw)
	tells := func(k kmsg.ApiVersionsResponseApiKey) bool {
		return k.ApiKey == kmsg.OffsetFetch.Int16() && k.MaxVersion >= stableOffsetsVersion
	}
	if err != nil || slices.ContainsFunc(versions.ApiKeys, tells) {
		return err
	}

	ends, err := c.ListEndOffsets(ctx, metadata.OffsetsTopic)
	if err = cmp.Or(err, ends.Error()); err != nil {
		return err
	}

	for began := time.Now(); ; {
		stable, err := c.ListCommittedOffsets(ctx, metadata.OffsetsTopic)
		if err = cmp.Or(err, stable.Error()); err != nil {
			return err
		}

		first := slices.IndexFunc(r.groups, func(g group) bool {
			n := int32(kafkaPartitionOf(g.name, r.fromCoordinators))
			return stable[metadata.OffsetsTopic][n].Offset < ends[metadata.OffsetsTopic][n].Offset
		})
		if first < 0 {
			return nil
		}
		if name := r.groups[first].name; time.Since(began) > shortestRound || !sleep.For(ctx, idle) {
			return fmt.Errorf("a transaction is open in %s/%d, and may change those of group %q",
				metadata.OffsetsTopic, kafkaPartitionOf(name, r.fromCoordinators), name)
		}
	}
}
