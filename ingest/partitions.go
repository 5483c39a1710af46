package ingest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// partitions finds topics and their partitions: rows in the cluster's view, this
// broker's replicas of their shards, and what is older in the store. Handlers embed it.
type partitions struct {
	cluster  View
	replicas Replicas
	cold     Cold
}

// target is a partition as a request finds it: its row, and this broker's
// replica of its shard.
type target struct {
	row     *metadata.Topic
	key     partition.Key
	shard   metadata.ShardID
	replica Replica
}

// topic finds a row by name, or by id when name is empty and ids are in use.
func (s *partitions) topic(name string, id metadata.TopicID, byID bool) (*metadata.Topic, error) {
	if byID {
		if row, ok := s.cluster.TopicByID(id); ok {
			return row, nil
		}
		return nil, kerr.UnknownTopicID
	}
	if row, ok := s.cluster.TopicByName(name); ok {
		return row, nil
	}
	return nil, kerr.UnknownTopicOrPartition
}

// shardOf finds the shard of a partition that an administrator names.
func (s *partitions) shardOf(topic string, p int32) (metadata.ShardID, error) {
	row, ok := s.cluster.TopicByName(topic)
	if !ok {
		return 0, refuse(kerr.UnknownTopicOrPartition, fmt.Sprintf("topic %q does not exist", topic))
	}
	if p < 0 || int(p) >= len(row.Shards) {
		return 0, refuse(kerr.UnknownTopicOrPartition, fmt.Sprintf("topic %s has no partition %d", topic, p))
	}
	return row.Shards[p], nil
}

// notInternal refuses changes of the topic that stands for the coordinators' state.
func notInternal(row *metadata.Topic) error {
	if metadata.ReservedTopic(row.Name) {
		return refuse(kerr.InvalidTopicException, fmt.Sprintf("topic %q is internal: only brokers change it", row.Name))
	}
	return nil
}

// locate finds this broker's replica of a partition. NOT_LEADER_OR_FOLLOWER
// when it has none.
func (s *partitions) locate(row *metadata.Topic, p int32) (target, error) {
	if p < 0 || int(p) >= len(row.Shards) {
		return target{}, kerr.UnknownTopicOrPartition
	}
	t := target{row: row, key: partition.Key{Topic: row.ID, Partition: p}, shard: row.Shards[p]}
	replica, ok := s.replicas.Replica(t.shard)
	if !ok {
		return t, kerr.NotLeaderForPartition
	}
	t.replica = replica
	return t, nil
}

// leads returns NOT_LEADER_OR_FOLLOWER unless the replica leads and may take
// requests. Of a replica that is out of service it says why: when no other broker
// takes over, that is what the client's log has to show.
func (t *target) leads() error {
	if t.replica.Leadership().Ready {
		return nil
	}
	if err := t.replica.Failed(); err != nil {
		return err
	}
	return kerr.NotLeaderForPartition
}

// viewOf returns the view of a partition that is led here. One that has its row but is not in its
// shard's state was created just now, or is moving, and who writes can do nothing with one that is
// frozen: these are waited for until the patience is used up. t follows a move.
func (s *partitions) viewOf(ctx context.Context, t *target, p *patience) (partition.View, error) {
	for {
		v, ok := t.replica.State().View(t.key)
		if ok && !(v.Frozen && p.writes) {
			return v, nil
		}
		if !s.await(ctx, *t, p, func(t target) bool { return s.placed(t, p.writes) }) {
			return v, t.missing()
		}
		row, ok := s.cluster.TopicByID(t.row.ID)
		if !ok {
			return v, kerr.UnknownTopicOrPartition // deleted meanwhile
		}
		var err error
		if *t, err = s.locate(row, t.key.Partition); err == nil {
			err = t.leads()
		}
		if err != nil {
			return v, err
		}
	}
}

// placed tells that a partition is served by t's replica, or need not be waited for there any more.
func (s *partitions) placed(t target, writes bool) bool {
	v, here := t.replica.State().View(t.key)
	return here && !(v.Frozen && writes) || s.left(t) || t.leads() != nil
}

// left tells that a partition is known to have moved out of t's shard, or to be deleted.
func (s *partitions) left(t target) bool {
	row, ok := s.cluster.TopicByID(t.row.ID)
	return !ok || row.ShardOf(t.key.Partition) != t.shard
}

// missing says why the replica does not serve the partition.
func (t *target) missing() error {
	if partition.MovesOf(t.replica.State()).Moving(t.key) {
		return partition.ErrMoving
	}
	return kerr.UnknownTopicOrPartition
}

// patience is how long one request may wait in all for what should come soon.
type patience struct {
	most time.Duration
	end  time.Time
	// writes: it waits for a partition that is frozen, too.
	writes bool
}

// await waits until something is true of a partition; false when patience or ctx has ended before.
// It looks whenever the partition, its shard's leadership or the metadata have changed.
func (s *partitions) await(ctx context.Context, t target, p *patience, holds func(target) bool) bool {
	if p.end.IsZero() {
		p.end = time.Now().Add(p.most)
	}
	if !time.Now().Before(p.end) {
		return false
	}
	ctx, cancel := context.WithDeadline(ctx, p.end)
	defer cancel()
	w := partition.NewWaiter()
	defer w.Close()
	defer t.replica.Subscribe(func(shard.Leadership) { w.Wake() })()
	if !t.replica.State().Subscribe(w, t.key) {
		return false
	}
	for {
		w.Rearm()
		changed := s.cluster.Changed()
		if holds(t) {
			return true
		}
		select {
		case <-w.C():
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// leaderHint is who leads a partition, for KIP-951; ok is false while that is
// unknown, or said to be this broker although it does not: it has just refused.
func (s *partitions) leaderHint(place *placement, row *metadata.Topic, p int32) (leader, epoch int32, ok bool) {
	if row == nil { // the partition was not found
		return -1, -1, false
	}
	row = s.newest(row)
	id := row.ShardOf(p)
	at := place.of(id)
	epoch = place.epoch(at, row, p)
	if at.leader < 0 || epoch < 0 || metadata.BrokerID(at.leader) == s.cluster.Self() && !s.leadsShard(id) {
		return -1, -1, false
	}
	return at.leader, epoch, true
}

// newest is a topic's row as it is now: a partition may have moved since a request came.
func (s *partitions) newest(row *metadata.Topic) *metadata.Topic {
	if now, ok := s.cluster.TopicByID(row.ID); ok {
		return now
	}
	return row
}

// betweenLeaders tells that this broker is the last known to lead a shard and takes no requests for
// it: it has just been elected, or has just handed over. There is nobody to send a client to.
func (s *partitions) betweenLeaders(id metadata.ShardID) bool {
	leader, _, known := s.cluster.Leader(id)
	r, ok := s.replicas.Replica(id)
	return known && leader == s.cluster.Self() && ok && !r.Leadership().Ready && r.Failed() == nil
}

func (s *partitions) leadsShard(id metadata.ShardID) bool {
	r, ok := s.replicas.Replica(id)
	return ok && r.Leadership().Ready
}

// on is the cluster for the clients of a listener: whatever names a broker to them asks it.
func (s *partitions) on(listener string) listenerView { return listenerView{s.cluster, listener} }

// broker finds a live broker that has a listener.
func (s *partitions) broker(id int32, listener string) (metadata.Broker, bool) {
	if b, ok := brokerOf(s.cluster.Brokers(), metadata.BrokerID(id)); ok {
		return b.On(listener)
	}
	return metadata.Broker{}, false
}

func brokerOf(all []metadata.Broker, id metadata.BrokerID) (metadata.Broker, bool) {
	for i := range all {
		if all[i].ID == id {
			return all[i], true
		}
	}
	return metadata.Broker{}, false
}

// controller names a live broker: every one of them takes admin requests.
func (s *partitions) controller(listener string) int32 {
	c := s.cluster.Controller()
	if _, ok := s.broker(int32(c), listener); ok {
		return int32(c)
	}
	return int32(s.cluster.Self())
}

func (s *partitions) sortedTopics() []*metadata.Topic {
	topics := slices.Clone(s.cluster.Topics())
	slices.SortFunc(topics, func(a, b *metadata.Topic) int { return strings.Compare(a.Name, b.Name) })
	return topics
}

// knownShards lists the shards; they are numbered from 1 without gaps.
func (s *partitions) knownShards() []metadata.ShardID {
	var ids []metadata.ShardID
	for id := metadata.ShardID(1); ; id++ {
		if _, ok := s.cluster.Shard(id); !ok {
			return ids
		}
		ids = append(ids, id)
	}
}

// leaderView finds a partition that this broker leads, checks the client's
// idea of its epoch, and takes a view.
func (s *partitions) leaderView(ctx context.Context, topic string, p, epoch int32, wait *patience) (target, partition.View, error) {
	row, err := s.topic(topic, [16]byte{}, false)
	if err != nil {
		return target{}, partition.View{}, err
	}
	t, err := s.locate(row, p)
	if err == nil {
		err = t.leads()
	}
	if err != nil {
		return t, partition.View{}, err
	}
	v, err := s.viewOf(ctx, &t, wait)
	if err == nil {
		err = checkEpoch(epoch, &v)
	}
	return t, v, err
}
