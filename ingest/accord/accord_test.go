package accord

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/partition"
	"thermocline/ingest/txn"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// joinedIn asks from a node, and returns how long the answer took.
func (n *node) joinedIn(t *testing.T, id string) time.Duration {
	t.Helper()
	began := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	j := n.Join(ctx, txn.Join{TransactionalID: id, ProducerID: 1, Partitions: everywhere("a")})
	if j.Err != nil || j.Number != 7 || len(j.Partitions) != shards {
		t.Errorf("join of %s: found %+v", id, j)
	}
	return time.Since(began)
}

// idIn is a transactional id that a shard coordinates.
func idIn(at metadata.ShardID) string {
	for i := 0; ; i++ {
		if id := fmt.Sprint("id", i); metadata.CoordinatorSlot(id, shards) == uint32(at-1) {
			return id
		}
	}
}

// TestJoin: from wherever it is asked, the coordinator answers, at once.
func TestJoin(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		for _, n := range w.nodes {
			for i := range shards {
				if d := n.joinedIn(t, idIn(metadata.ShardID(i+1))); d > 0 {
					t.Errorf("it took %v", d)
				}
			}
		}
	})
}

// TestJoinOfNobody: what no coordinator can know is refused, and not sent again and again.
func TestJoinOfNobody(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		long := strings.Repeat("x", 5<<20)
		for i, c := range []struct {
			join txn.Join
			want *kerr.Error
		}{
			{txn.Join{TransactionalID: idIn(2), ProducerID: -1}, kerr.InvalidProducerIDMapping},
			{txn.Join{TransactionalID: long}, kerr.InvalidProducerIDMapping},
			{txn.Join{TransactionalID: idIn(2), Group: long}, kerr.InvalidGroupID},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			if got := w.nodes[0].Join(ctx, c.join).Err; got != c.want {
				t.Errorf("join %d: expected %v, found %v", i, c.want, got)
			}
			cancel()
		}
	})
}

// TestJoinFollowsTheCoordinator: a question to a broker that hangs is asked of the next
// leader as soon as there is one, and one that comes while nobody leads is answered then.
func TestJoinFollowsTheCoordinator(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		id := idIn(2) // led by 2
		w.with(func(w *world) { w.hung[2] = true })
		var all sync.WaitGroup
		began := time.Now()
		all.Go(func() { w.nodes[0].joinedIn(t, id) })
		<-time.After(3 * time.Second)
		w.lead(2, 0)
		all.Go(func() { w.nodes[2].joinedIn(t, id) })
		<-time.After(time.Second)
		w.lead(2, 3)
		all.Wait()
		if d := time.Since(began); d > 4*time.Second+pauseMin {
			t.Errorf("joins were answered %v after another leader was there", d-4*time.Second)
		}
	})
}

// The metadata store went away in the middle of a change: the row still names a replica that Raft has removed, and
// the one that it shows as joining has become the leader.
func TestLeaderIsFoundWhenRaftHasOvertakenTheRow(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		const at, removed, formerLeader, joining = 2, 1, 2, 3
		row := *w.view.Cluster().Shard(at)
		plan := metadata.Replacement{Old: row.Replicas[removed-1], New: row.Replicas[joining-1]}
		row.Replicas = row.Replicas[:joining-1]
		w.must(metadata.PlanReplacement(t.Context(), w.meta, w.fence, &row, plan))
		synctest.Wait()

		w.shards[at-1].removed = map[metadata.ReplicaID]metadata.ReplicaID{removed: formerLeader}
		w.lead(at, joining)

		w.nodes[removed-1].joinedIn(t, idIn(at))
		end := txn.End{TransactionalID: "t", ProducerID: 5, Number: 3, Partitions: everywhere("a")}
		w.nodes[removed-1].tell(end).await(t)
	})
}

// TestJoinGivesUp: when the caller's time is over, and not before.
func TestJoinGivesUp(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		w.lead(1, 0)
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if j := w.nodes[0].Join(ctx, txn.Join{TransactionalID: idIn(1)}); j.Err != kerr.CoordinatorNotAvailable || time.Since(began) != time.Minute {
			t.Errorf("after %v: found %+v", time.Since(began), j)
		}
		if st := w.nodes[0].Stats(); st.Joins != 1 || st.Unanswered != 1 {
			t.Errorf("found %+v", st)
		}
	})
}

// TestEnd: everyone is told at once, the partitions of a shard by one proposal.
func TestEnd(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		began := time.Now()
		g := w.nodes[0].tell(txn.End{
			TransactionalID: "t", ProducerID: 5, Epoch: 1, Number: 3, Commit: true, CoordinatorEpoch: 2,
			Partitions: append(everywhere("a"), everywhere("b")...), Groups: []string{"g", "h", "i"},
		})
		g.await(t)
		if d := time.Since(began); d > 0 {
			t.Errorf("it took %v", d)
		}
		for i, s := range w.shards {
			if s.proposals != 1 || len(s.markers) != 2 {
				t.Errorf("shard %d: expected 2 markers in 1 proposal, found %v in %d", i+1, s.markers, s.proposals)
			}
		}
		for _, name := range []string{"g", "h", "i"} {
			if !w.groups[name+"5 3 true"] {
				t.Errorf("group %s was not told: %v", name, w.groups)
			}
		}
		synctest.Wait()
		if st := w.nodes[0].Stats(); st.Waiting != 0 || st.Ended != 2*shards+3 || st.Again != 0 {
			t.Errorf("found %+v", st)
		}
	})
}

// TestStuckShard: a shard that acknowledges nothing keeps its own markers, and neither
// those of others nor a join.
func TestStuckShard(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		w.shards[1].stick(true) // led by 2
		all := everywhere("a")
		var late []*telling
		for i := range 100 {
			late = append(late, w.nodes[0].tell(txn.End{TransactionalID: fmt.Sprint("late", i), ProducerID: int64(i), Number: 1, Partitions: all[1:2]}))
		}
		for i := range 100 {
			began := time.Now()
			w.nodes[0].tell(txn.End{TransactionalID: "t", ProducerID: 5, Number: uint64(i + 1), Partitions: append(all[:1:1], all[2:]...)}).await(t)
			w.nodes[0].joinedIn(t, idIn(2))
			if d := time.Since(began); d > 0 {
				t.Fatalf("it took %v", d)
			}
			<-time.After(100 * time.Millisecond)
		}
		if st := w.nodes[0].Stats(); st.Waiting != 100 {
			t.Errorf("found %+v", st)
		}
		w.shards[1].stick(false)
		for _, g := range late {
			g.await(t)
		}
		w.shards[1].mu.Lock()
		defer w.shards[1].mu.Unlock()
		for name, n := range w.shards[1].markers {
			if n != 1 {
				t.Errorf("%s has %d markers", name, n)
			}
		}
	})
}

// TestEndsOfAnEarlierTerm: a coordinator that is gone has nobody told any more.
func TestEndsOfAnEarlierTerm(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		w.lead(1, 0)
		g := w.nodes[0].tell(txn.End{TransactionalID: "t", ProducerID: 5, Number: 3, Partitions: everywhere("a")})
		<-time.After(time.Second)
		g.cancel()
		w.lead(1, 1)
		<-time.After(time.Minute)
		g.mu.Lock()
		defer g.mu.Unlock()
		if st := w.nodes[0].Stats(); len(g.partitions) != shards-1 || len(w.shards[0].markers) != 0 || st.Waiting != 0 {
			t.Errorf("found %v, %+v", g.partitions, st)
		}
	})
}

// TestEndsOfDeletedTopics: they count as told once the topic is known to be deleted, also
// by a broker that has not seen it. One that is merely missing has its markers written.
func TestEndsOfDeletedTopics(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		ctx := t.Context()
		end := func(number uint64, partitions []txn.Partition) *telling {
			return w.nodes[0].tell(txn.End{TransactionalID: "t", ProducerID: 5, Number: number, Partitions: partitions})
		}
		// Not created in its shard yet.
		a := everywhere("a")
		key := func(s int, topic string) (*fakeShard, partition.Key) {
			return w.shards[s], partition.Key{Topic: idOf(topic), Partition: int32(s)}
		}
		s, k := key(0, "a")
		s.mu.Lock()
		delete(s.has, k)
		s.mu.Unlock()
		g := end(1, a)
		<-time.After(time.Minute)
		g.mu.Lock()
		if len(g.partitions) != shards-1 {
			t.Errorf("a partition that is yet to be made counts as told: %v", g.partitions)
		}
		g.mu.Unlock()
		s.mu.Lock()
		s.has[k] = true
		s.mu.Unlock()
		g.await(t)
		// Deleted, and the view has seen it.
		_, _, err := metadata.DeleteTopic(ctx, w.meta, "a", idOf("a"))
		w.must(err)
		synctest.Wait()
		end(2, a).await(t)
		for _, s := range w.shards {
			if len(s.markers) != 1 {
				t.Errorf("expected no marker for a deleted topic, found %v", s.markers)
			}
		}
		// Never heard of, and nowhere: as after a restart. The store must say so.
		w.meta.SetUnavailable(true)
		g = end(3, everywhere("gone"))
		<-time.After(time.Minute)
		g.mu.Lock()
		if len(g.partitions) != 0 {
			t.Errorf("told without the metadata's word: %v", g.partitions)
		}
		g.mu.Unlock()
		w.meta.SetUnavailable(false)
		g.await(t)
		// Not in the metadata, which may have been restored from a backup: but there.
		s, k = key(2, "lost")
		s.mu.Lock()
		s.has[k], s.refuse = true, partition.ErrNotYetKnown
		before := len(s.markers)
		s.mu.Unlock()
		g = end(4, everywhere("lost"))
		<-time.After(time.Minute)
		g.mu.Lock()
		if len(g.partitions) != shards-1 {
			t.Errorf("a partition that has taken no marker counts as told: %v", g.partitions)
		}
		g.mu.Unlock()
		s.mu.Lock()
		s.refuse = nil
		s.mu.Unlock()
		g.await(t)
		if len(s.markers) != before+1 {
			t.Errorf("expected a marker where the partition is, found %v", s.markers)
		}
	})
}

// TestEndOfAMovedPartitionThatTheMetadataLack: the shard that it has left refuses for good.
func TestEndOfAMovedPartitionThatTheMetadataLack(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		for i, refusal := range []error{partition.ErrMoving, nil, partition.ErrMoving} {
			s := w.shards[i]
			s.mu.Lock()
			s.has[partition.Key{Topic: idOf("lost")}], s.refuse = true, refusal
			s.mu.Unlock()
		}
		w.nodes[0].tell(txn.End{TransactionalID: "t", ProducerID: 5, Number: 1, Partitions: everywhere("lost")}).await(t)
	})
}

// TestEndsThroughFaults: brokers hang, answers are lost, leaders move, and still everybody
// is told, and has one marker.
func TestEndsThroughFaults(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			bubble(t, func(t *testing.T, w *world) {
				r := newRandom(seed)
				w.with(func(w *world) {
					w.lose = func() bool { return r.n(4) == 0 }
					w.delay = func() time.Duration { return time.Duration(r.n(20)) * time.Millisecond }
				})
				over := make(chan struct{})
				var faults sync.WaitGroup
				faults.Go(func() {
					for {
						select {
						case <-over:
							return
						case <-time.After(time.Duration(r.n(500)) * time.Millisecond):
						}
						w.lead(metadata.ShardID(r.n(shards)+1), metadata.ReplicaID(r.n(brokers+1)))
						w.with(func(w *world) { w.hung[metadata.ReplicaID(r.n(brokers)+1)] = r.n(3) == 0 })
						w.shards[r.n(shards)].stick(r.n(3) == 0)
					}
				})
				var all sync.WaitGroup
				for i := range 50 {
					n := w.nodes[i%brokers]
					all.Go(func() {
						for number := range uint64(5) {
							n.joinedIn(t, fmt.Sprint("t", i))
							n.tell(txn.End{
								TransactionalID: fmt.Sprint("t", i), ProducerID: int64(i), Number: number, Commit: r.n(2) == 0,
								Partitions: everywhere("ab"[r.n(2):][:1]), Groups: []string{fmt.Sprint("g", r.n(5))},
							}).await(t)
						}
					})
				}
				all.Wait()
				close(over)
				faults.Wait()
				written := 0
				for _, s := range w.shards {
					for name, n := range s.markers {
						if written += n; n != 1 {
							t.Errorf("%s has %d markers", name, n)
						}
					}
				}
				if written != 50*5*shards {
					t.Errorf("expected %d markers, found %d", 50*5*shards, written)
				}
			})
		})
	}
}

// Nobody tells a partition again once it has said yes, and a full log must not keep its
// transactions open. A marker counts the partitions of all shards, and groups by their slots.
func TestHowMarkersAreProposed(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		groups := []string{"one more"}
		for i := range shards {
			groups = append(groups, idIn(metadata.ShardID(i+1)))
		}
		w.nodes[1].tell(txn.End{TransactionalID: "t", ProducerID: 5, Number: 1, Partitions: everywhere("a"), Groups: groups}).await(t)
		p := w.shards[0].last
		if marker := p.Commands[0].(*partition.EndTransaction); p.Acks != shard.AcksAll || p.Class != shard.ClassSystem || marker.Groups != shards || marker.Partitions != shards {
			t.Errorf("acks %d, class %d, %+v", p.Acks, p.Class, marker)
		}
	})
}

// Neither a group whose write has failed counts as told, nor a partition that the metadata
// lack while its shard has no leader.
func TestWhoHasNotSaidYesIsToldAgain(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		w.with(func(w *world) { w.groupsFail = kerr.NotCoordinator.Code })
		w.shards[2].has[partition.Key{Topic: idOf("lost")}] = true
		w.lead(3, 0)
		g := w.nodes[0].tell(txn.End{TransactionalID: "t", ProducerID: 5, Number: 1, Partitions: everywhere("lost")[:1], Groups: []string{idIn(2)}})
		<-time.After(time.Minute)
		w.with(func(w *world) { w.groupsFail = 0 })
		w.lead(3, 1)
		g.await(t)
		if len(w.shards[2].markers) != 1 || !w.groups[idIn(2)+"5 1 false"] {
			t.Errorf("markers %v, groups %v", w.shards[2].markers, w.groups)
		}
	})
}

// Of ends that share a question, each has its own answer.
func TestEndsThatAreToldTogether(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		s, late := w.shards[1], partition.Key{Topic: idOf("b"), Partition: 1}
		s.has[late] = false
		s.stick(true)
		var all []*telling
		for i, topic := range strings.Repeat("a", errandsMost) + "aba" {
			all = append(all, w.nodes[0].tell(txn.End{TransactionalID: fmt.Sprint(i), ProducerID: int64(i), Number: 1, Partitions: everywhere(string(topic))[1:2]}))
			synctest.Wait()
		}
		s.stick(false)
		synctest.Wait()
		s.mu.Lock()
		s.has[late] = true
		s.mu.Unlock()
		for _, g := range all {
			g.await(t)
		}
		if len(s.markers) != len(all) {
			t.Errorf("expected %d markers, found %v", len(all), s.markers)
		}
	})
}

func TestAnEndThatNeedsSeveralQuestions(t *testing.T) {
	bubble(t, func(t *testing.T, w *world) {
		const long = 30_000
		var groups []string
		for i := range 2 * shards * sizeMost / long {
			groups = append(groups, fmt.Sprint(i, strings.Repeat("g", long)))
		}
		g := w.nodes[0].tell(txn.End{TransactionalID: "t", ProducerID: 5, Number: 1, Groups: groups})
		defer g.cancel()
		synctest.Wait()
		if len(g.groups) != len(groups) {
			t.Errorf("of %d groups %d were told", len(groups), len(g.groups))
		}
	})
}
