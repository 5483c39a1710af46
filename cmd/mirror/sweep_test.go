package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"thermocline/cmd/broker"
	"thermocline/cmd/cli"
	"thermocline/cmd/cli/groups"
	brokerconfig "thermocline/cmd/config"
	"thermocline/localstack/ports"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/metadata/settings"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/sleep"
)

// firstOffset is where groups begin, in topics of twice as many records.
const firstOffset = 200

// sweep plays many histories side by side. It follows each remedy that a cut-over names.
type sweep struct {
	t              *testing.T
	ctx            context.Context
	source, target *cluster
	histories      []*history
	// prefix begins the names of all its topics and groups.
	prefix, first, second  string
	firstMoved, secondOpen bool
}

// member is a group's only one in the target. The zero value is none.
type member struct {
	id         string
	generation int32
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startBroker starts a cluster of one broker in this process.
func startBroker(t *testing.T) *cluster { return startBrokerWith(t, nil) }

func startBrokerWith(t *testing.T, changed map[string]string) *cluster {
	peer, err := ports.Take(1)
	must(t, err)
	given := map[string]string{
		"node.id": "1", "listeners": "PLAINTEXT://127.0.0.1:0", "peer.listener": fmt.Sprint("127.0.0.1:", peer), "data.dir": t.TempDir(),
		"cluster.brokers": "1", "shard.replicas": "1", "shards.per.broker": "1", "etcd.endpoints": "in-process", "store.url": "memory:unused",
		"wal.max.bytes": "64MiB", "wal.file.bytes": "4MiB", "group.initial.rebalance.delay.ms": "0", "super.users": "User:ANONYMOUS",
	}
	maps.Copy(given, changed)
	c, err := brokerconfig.Load("", func(string) (string, bool) { return "", false }, given)
	must(t, err)

	store := object.NewCounted(memory.New(memory.Options{}))
	b, err := broker.Start(t.Context(), broker.Options{Config: c, Metadata: metadatamemory.New(), Uploads: store, Cold: store, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	t.Cleanup(func() { must(t, b.Close()) })

	for b.Ready() != nil && sleep.For(t.Context(), idle) {
	}
	return connect(t, b.KafkaAddr())
}

func connect(t *testing.T, address string, opts ...kgo.Opt) *cluster {
	opts = append(opts, kgo.SeedBrokers(address), kgo.ClientID(cli.ClientID), kgo.MetadataMinAge(50*time.Millisecond), kgo.UnknownTopicRetries(-1), groups.OffsetsByName())
	cl, err := kgo.NewClient(opts...)
	must(t, err)
	t.Cleanup(cl.Close)
	return newCluster(cl)
}

// newSweep returns one whose groups have been copied once.
func newSweep(t *testing.T, source, target *cluster, prefix string, length int) *sweep {
	s := &sweep{
		t: t, ctx: t.Context(), source: source, target: target, histories: allHistories(prefix, length),
		prefix: prefix, first: prefix + "first", second: prefix + "second",
	}

	for _, topic := range []string{s.first, s.second} {
		_, err := source.CreateTopic(s.ctx, 1, 1, nil, topic)
		must(t, err)

		records := make([]*kgo.Record, 2*firstOffset)
		for i := range records {
			records[i] = &kgo.Record{Topic: topic}
		}
		must(t, source.raw.ProduceSync(s.ctx, records...).FirstErr())
	}

	s.each(func(h *history) error {
		if h.there == none {
			return s.commitThere(h, s.first, firstOffset)
		}
		return errors.Join(s.commitThere(h, s.first, firstOffset), s.commitThere(h, s.second, h.there))
	})
	s.once()
	s.each(s.join)
	return s
}

func (s *sweep) each(do func(*history) error) {
	s.t.Helper()
	var all errgroup.Group
	all.SetLimit(64)
	for _, h := range s.histories {
		all.Go(func() error { return do(h) })
	}
	must(s.t, all.Wait())
}

// mirror is a new run of the command.
func (s *sweep) mirror(topics string) *mirror {
	m := &mirror{
		source: s.source, target: s.target, patience: patience, commitTime: commitTime,
		say: voice{out: io.Discard, held: map[string]time.Time{}}, last: map[place]lastBatch{},
	}
	must(s.t, errors.Join(m.Topics.Set(topics), m.Groups.Set(s.prefix+".*")))
	m.notes.target, m.notes.say, m.notes.groups = m.target, &m.say, m.Groups
	return m
}

func (s *sweep) once() {
	must(s.t, s.mirror(s.prefix+".*").catchUp(s.ctx))

	for _, h := range s.histories {
		if h.member.id == "" && !s.secondOpen {
			h.follow()
		}
	}
}

func (s *sweep) cutOver(topics string) {
	s.prepare(topics)
	must(s.t, cuttingOver{s.mirror(topics)}.cutOver(s.ctx, 0, nil))
}

// openSecond is a cut-over that is stopped once it has opened that topic.
func (s *sweep) openSecond() {
	s.prepare(s.prefix + ".*")
	s.once()
	must(s.t, s.mirror(s.second).alter(s.ctx, []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: settings.MirrorOf}}, s.second))
	s.secondOpen = true
}

var (
	refusal = regexp.MustCompile(`^group "(.*)" in (.*)/0: `)
	reset   = regexp.MustCompile(`--to-offset (\d+)`)
)

// prepare does what a cut-over asks for, which must be enough. A run shows only some of its refusals, so this asks its checks.
func (s *sweep) prepare(topics string) {
	m := s.mirror(topics)
	r, err := m.run(s.ctx, false, func(r *round) bool { return r.whole })
	must(s.t, err)
	m.checkReaders(s.ctx, &r.survey, r.groups)

	refusals := map[string][]error{}
	for _, err := range r.list {
		parts := refusal.FindStringSubmatch(err.Error())
		if parts == nil {
			s.t.Fatal(err)
		}
		refusals[parts[1]] = append(refusals[parts[1]], err)
	}

	s.each(func(h *history) error {
		if h.member.id == "" && !s.secondOpen && m.named(s.second) {
			h.follow()
		}

		for _, err := range refusals[h.name] {
			if err := s.remedy(h, err.Error()); err != nil {
				return err
			}
		}

		at, _ := slices.BinarySearchFunc(r.groups, h.name, func(g group, name string) int { return strings.Compare(g.name, name) })
		if at < len(r.groups) && r.groups[at].name == h.name && slices.ContainsFunc(r.groups[at].positions, position.isBehind) {
			return s.leave(h) // The cut-over waits for that.
		}
		return nil
	})
}

// remedy follows the advice for a group that has not moved, and so is to get what the source has.
func (s *sweep) remedy(h *history, text string) error {
	topic := refusal.FindStringSubmatch(text)[2]
	if topic == s.second {
		if !slices.ContainsFunc(h.actions, func(a action) bool { return a != rests && a != goesOn }) && !s.secondOpen {
			return fmt.Errorf("expected no refusal for a group that has only gone on, found: %s", text)
		}
		h.here, h.seen = h.there, h.there
	}

	// Members hinder only the deletion of an offset in the topic that they read, and copying one again.
	deletes := strings.Contains(text, "delete-offsets")
	if !deletes || topic == s.first || strings.Contains(text, "copied again") {
		if err := s.leave(h); err != nil {
			return err
		}
	}

	if deletes {
		return s.deleteOffset(s.target, h, topic)
	}
	if to := reset.FindStringSubmatch(text); to != nil {
		at, err := strconv.ParseInt(to[1], 10, 64)
		return errors.Join(err, s.commitHere(h, topic, at))
	}
	return nil
}

func (s *sweep) commitThere(h *history, topic string, at int64) error {
	return s.commit(s.source, h.name, member{}, topic, at)
}

func (s *sweep) commitHere(h *history, topic string, at int64) error {
	return s.commit(s.target, h.name, h.member, topic, at)
}

func (s *sweep) commit(in *cluster, group string, as member, topic string, at int64) error {
	topics, err := in.ListTopics(s.ctx, topic)
	if err != nil {
		return err
	}

	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group, req.MemberID, req.Generation = group, as.id, cmp.Or(as.generation, -1)
	req.Topics = []kmsg.OffsetCommitRequestTopic{
		{Topic: topic, TopicID: topics[topic].ID, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: at, LeaderEpoch: -1}}},
	}

	resp, err := req.RequestWith(s.ctx, in.raw)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func (s *sweep) deleteOffset(in *cluster, h *history, topic string) error {
	deleted, err := in.DeleteOffsets(s.ctx, h.name, kadm.TopicsSet{topic: {0: {}}})
	return unlessGone(cmp.Or(err, deleted.Error()))
}

func (s *sweep) deleteGroup(h *history) error {
	_, err := s.source.DeleteGroup(s.ctx, h.name)
	return unlessGone(err)
}

func unlessGone(err error) error {
	if errors.Is(err, kerr.GroupIDNotFound) {
		return nil
	}
	return err
}

func (s *sweep) offsetHere(h *history) int64 {
	found := s.target.FetchManyOffsets(s.ctx, h.name)[h.name]
	must(s.t, fetchError(found))

	if o, known := found.Fetched.Lookup(s.second, 0); known {
		return o.At
	}
	return none
}

// join gives a group the members that its history begins with. One needs no heartbeats within its session.
func (s *sweep) join(h *history) error {
	if h.members == noMembers {
		return nil
	}

	subscription := kmsg.ConsumerMemberMetadata{Topics: []string{s.first}}
	req := kmsg.NewPtrJoinGroupRequest()
	req.Group, req.ProtocolType, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = h.name, "consumer", 1_000_000, 1_000_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: subscription.AppendTo(nil)}}

	joined, err := req.RequestWith(s.ctx, s.target.raw)
	if err == nil && joined.ErrorCode == kerr.MemberIDRequired.Code {
		req.MemberID = joined.MemberID
		joined, err = req.RequestWith(s.ctx, s.target.raw)
	}
	if err != nil {
		return err
	}
	h.member = member{joined.MemberID, joined.Generation}

	sync := kmsg.NewPtrSyncGroupRequest()
	sync.Group, sync.MemberID, sync.Generation = h.name, h.member.id, h.member.generation
	sync.ProtocolType, sync.Protocol = joined.ProtocolType, joined.Protocol
	synced, err := sync.RequestWith(s.ctx, s.target.raw)
	if err != nil {
		return err
	}

	if err := kerr.ErrorForCode(cmp.Or(joined.ErrorCode, synced.ErrorCode)); err != nil || h.members == liveMembers {
		return err
	}
	return s.leave(h)
}

func (s *sweep) leave(h *history) error {
	if h.member.id == "" {
		return nil
	}

	req := kmsg.NewPtrLeaveGroupRequest()
	req.Group, req.Members = h.name, []kmsg.LeaveGroupRequestMember{{MemberID: h.member.id}}
	h.member = member{}

	resp, err := req.RequestWith(s.ctx, s.target.raw)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.ErrorCode)
}
