package shard

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal"
	"thermocline/wal/sleep"
	"thermocline/wal/transport"
)

// pulsed is three brokers with a pulse each. Each shard has a network of its own.
type pulsed struct {
	t       *testing.T
	brokers [4]*pulsedBroker // by replica id
	shards  []*runnerCluster
	leaders []*Runner

	mu      sync.Mutex
	counted heartbeats
	// lost tells the messages that the network drops. It may be nil.
	lost func(*transport.Message) bool
	load [4]Load
	// absent is a replica whose broker has signed off.
	absent ReplicaID
}

type pulsedBroker struct {
	*pulsed
	pulse   Pulse
	waiting []*transport.Message
	// stopPulse returns when the pulse has ended.
	stopPulse func()
}

// heartbeats counts those of shards that were gathered, the flushes that had any, those that shards
// sent themselves, and those of brokers.
type heartbeats struct{ gathered, flushes, alone, ofBrokers int }

// withPulse runs a test on idle shards, all led by replica 1.
func withPulse(t *testing.T, shards int, test func(p *pulsed)) {
	synctest.Test(t, func(t *testing.T) {
		p := &pulsed{t: t}
		for id := 1; id <= 3; id++ {
			p.brokers[id] = &pulsedBroker{pulsed: p}
		}

		for i := range shards {
			c := newRunnerCluster(t, func(c *Config) { p.configure(c, i) })
			defer c.stop()
			p.shards = append(p.shards, c)
			<-time.After(7 * time.Millisecond) // Shards need not start together.
		}

		for _, b := range p.brokers[1:] {
			b.startPulse()
			defer b.stopPulse()
			<-time.After(rand.N(2 * DefaultTick))
		}

		for _, c := range p.shards {
			p.leaders = append(p.leaders, c.ready())
		}
		<-time.After(time.Second + rand.N(time.Second))
		test(p)
	})
}

func (b *pulsedBroker) startPulse() {
	ctx, cancel := context.WithCancel(b.t.Context())
	var running sync.WaitGroup
	running.Go(func() { b.pulse.run(ctx, b, func(ctx context.Context, d time.Duration) { sleep.For(ctx, d) }) })

	b.stopPulse = func() {
		cancel()
		running.Wait()
	}
}

func (p *pulsed) configure(c *Config, shard int) {
	id := c.Core.ID
	c.Core.Shard += wal.ShardID(shard)
	c.Core.Home = 1
	c.Tick = DefaultTick
	c.Pulse = &p.brokers[id].pulse
	c.Record = func(context.Context, InSyncRecord) error { return nil }

	c.Core.InSync = &InSyncOptions{Absent: func(id ReplicaID) (absent bool) {
		p.change(func() { absent = id == p.absent })
		return absent
	}}
	c.Load = func() (load Load) {
		p.change(func() { load = p.load[id] })
		return load
	}

	send := c.Send
	c.Send = func(m *transport.Message) {
		if m.Raft.GetType() == raftpb.MsgHeartbeat {
			p.change(func() { p.counted.alone++ })
		}
		if !p.drops(m) {
			send(m)
		}
	}
}

func (p *pulsed) change(fn func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fn()
}

func (p *pulsed) lose(lost func(*transport.Message) bool) { p.change(func() { p.lost = lost }) }

// likeAnOlderRelease drops the brokers' heartbeats.
func likeAnOlderRelease(m *transport.Message) bool { return m.Shard == BrokerShard }

func (p *pulsed) drops(m *transport.Message) (lost bool) {
	p.change(func() { lost = p.lost != nil && p.lost(m) })
	if lost {
		releaseMessage(m)
	}
	return lost
}

func (p *pulsed) send(m *transport.Message) {
	switch {
	case p.drops(m):
	case m.Shard == BrokerShard:
		p.brokers[m.To].pulse.Receive(&transport.Inbound{From: m.From, To: m.To, Raft: m.Raft})
	default:
		p.shards[m.Shard-uint32(testShard)].send(m)
	}
}

func (b *pulsedBroker) Gather(m *transport.Message) {
	switch {
	case m.Shard == BrokerShard:
		b.change(func() { b.counted.ofBrokers++ })
		b.send(m)
	case m.Raft.GetType() == raftpb.MsgHeartbeat:
		b.waiting = append(b.waiting, m)
	default:
		b.send(m)
	}
}

func (b *pulsedBroker) Flush() {
	for _, m := range b.waiting {
		b.send(m)
	}

	b.change(func() {
		b.counted.gathered += len(b.waiting)
		b.counted.flushes += min(len(b.waiting), 1)
	})
	b.waiting = nil
}

// count counts the heartbeats of one second, after another in which a change takes effect.
func (p *pulsed) count() (counted heartbeats) {
	for range 2 {
		<-time.After(time.Second)
		synctest.Wait()
		p.change(func() { counted, p.counted = p.counted, heartbeats{} })
	}
	return counted
}

func (p *pulsed) expect(want heartbeats) {
	p.t.Helper()
	if got := p.count(); got != want {
		p.t.Errorf("expected the heartbeats %+v, found %+v", want, got)
	}
}

const (
	// heartbeatsOfShard is how many a shard sends to its two followers in a second.
	heartbeatsOfShard = 2 * 10
	// heartbeatsOfPair is how many one broker sends to another in a second. The followers' brokers have none for each other.
	heartbeatsOfPair = 5
)

func TestIdleShardsSendTheirHeartbeatsTogether(t *testing.T) {
	for _, shards := range []int{1, 8} {
		withPulse(t, shards, func(p *pulsed) {
			p.lose(likeAnOlderRelease)
			p.expect(heartbeats{gathered: shards * heartbeatsOfShard, flushes: 10, ofBrokers: 4 * heartbeatsOfPair})
		})
	}
}

func TestShardsOutliveTheirPulse(t *testing.T) {
	withPulse(t, 2, func(p *pulsed) {
		p.brokers[1].stopPulse()
		p.expect(heartbeats{alone: 2 * heartbeatsOfShard, ofBrokers: 2 * heartbeatsOfPair})
		p.expectSameLeaders()
	})
}

// The shard that is held up takes its ticks afterwards, and then comes back to the pulse.
func TestAShardAtWorkDelaysNoOthersHeartbeats(t *testing.T) {
	withPulse(t, 2, func(p *pulsed) {
		p.lose(likeAnOlderRelease)
		release := make(chan struct{})
		for _, r := range p.shards[0].runners { // The followers too, or they would elect another leader.
			r.post(func() { <-release })
		}
		p.expect(heartbeats{gathered: heartbeatsOfShard, flushes: 10, ofBrokers: 4 * heartbeatsOfPair})

		close(release)
		<-time.After(3 * lateWindow * DefaultTick)
		p.expect(heartbeats{gathered: 2 * heartbeatsOfShard, flushes: 10, ofBrokers: 4 * heartbeatsOfPair})
	})
}

func TestAShardWithEntriesKeepsItsOwnTimer(t *testing.T) {
	withPulse(t, 2, func(p *pulsed) {
		var writing sync.WaitGroup
		writing.Go(func() {
			for i := range 150 {
				if err := p.leaders[0].Propose(&Proposal{Commands: []any{put(i)}, Acks: AcksAll, Done: func([]Outcome) {}}); err != nil {
					t.Error(err)
				}
				<-time.After(20 * time.Millisecond)
			}
		})
		p.expect(heartbeats{alone: heartbeatsOfShard, ofBrokers: 4 * heartbeatsOfPair})

		writing.Wait()
		p.expect(quiescent)
		p.expectSameLeaders()
	})
}
