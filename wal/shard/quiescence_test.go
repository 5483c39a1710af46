package shard

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"thermocline/wal/transport"
)

// quiescent is all that is sent while every shard is so.
var quiescent = heartbeats{ofBrokers: 4 * heartbeatsOfPair}

const electionTimeout = 12 * DefaultTick

// expectSameLeaders fails after any election but the first.
func (p *pulsed) expectSameLeaders() {
	p.t.Helper()
	for i, c := range p.shards {
		want := Leadership{Leader: 1, Term: 2}
		for id, r := range c.runners {
			if want.Ready = id == 1; r.Leadership() != want {
				p.t.Errorf("shard %d, replica %d: expected %+v, found %+v", i, id, want, r.Leadership())
			}
		}
	}
}

// until returns how long it takes before done holds.
func (p *pulsed) until(done func() bool) time.Duration {
	p.t.Helper()
	began := time.Now()
	for !done() {
		if <-time.After(time.Millisecond); time.Since(began) > time.Minute {
			p.t.Fatal("nothing has happened within a minute")
		}
	}
	return time.Since(began)
}

func (p *pulsed) write(r *Runner) {
	p.t.Helper()
	if _, err := DoOne(p.t.Context(), r, ClassClient, 32, put(1)); err != nil {
		p.t.Fatal(err)
	}
}

func cutOff(id uint64) func(*transport.Message) bool {
	return func(m *transport.Message) bool { return m.From == id || m.To == id }
}

func TestIdleShardsFallSilent(t *testing.T) {
	for _, shards := range []int{1, 8} {
		withPulse(t, shards, func(p *pulsed) {
			p.expect(quiescent)

			// Neither a write nor a read waits for a tick.
			began := time.Now()
			p.write(p.leaders[0])
			if err := Confirm(p.t.Context(), p.leaders[shards-1].ReadIndex); err != nil || time.Since(began) > 0 {
				t.Errorf("expected responses at once, found %v after %v", err, time.Since(began))
			}

			<-time.After(time.Minute)
			p.expect(quiescent)
			p.expectSameLeaders()
		})
	}
}

func TestShardsBeyondOnePacketKeepTheirHeartbeats(t *testing.T) {
	withPulse(t, marksMax+2, func(p *pulsed) {
		p.expect(heartbeats{gathered: 2 * heartbeatsOfShard, flushes: 10, ofBrokers: 4 * heartbeatsOfPair})
		p.expectSameLeaders()
	})
}

// The time-out is random. The first sign of a silent leader is not, so it shows how much time a follower has counted.
func TestFollowersNoticeALostLeaderInTime(t *testing.T) {
	losses := map[string]func(p *pulsed){
		"its broker is cut off": func(p *pulsed) { p.lose(cutOff(1)) },
		"it is cut off right after a write": func(p *pulsed) {
			p.write(p.leaders[0])
			p.lose(cutOff(1))
		},
		"it is not heard":     func(p *pulsed) { p.lose(func(m *transport.Message) bool { return m.From == 1 }) },
		"its replica stops":   func(p *pulsed) { p.leaders[0].Stop() },
		"its replica fails":   func(p *pulsed) { p.leaders[0].Fail(errors.New("planted")) },
		"its goroutine hangs": func(p *pulsed) { p.leaders[0].post(func() { <-time.After(2 * time.Second) }) },
	}

	for name, loss := range losses {
		for range 20 {
			withPulse(t, 2, func(p *pulsed) {
				follower := p.shards[0].runners[2]
				loss(p)
				lost := time.Now()

				// With heartbeats, this is what ticks in pairs would give too.
				silentFor := func(ticks uint64) bool {
					silence, _ := ask(p.t.Context(), follower.queues, func() uint64 { return follower.core.at.tick - follower.core.at.ledAt })
					return silence >= ticks
				}
				if took := p.until(func() bool { return silentFor(10) }); took < 3*DefaultTick || took > 12*DefaultTick {
					t.Errorf("%s: expected the follower to count 500 ms of silence in about that time, found %v", name, took)
				}

				p.until(func() bool { return follower.Leadership().Leader != 1 })
				if took := time.Since(lost); took < electionTimeout/2 || took > 2*electionTimeout+2*DefaultTick {
					t.Errorf("%s: expected an election after %v to %v, found one after %v", name, electionTimeout, 2*electionTimeout, took)
				}
			})
		}
	}
}

func TestALeaderNoticesLostFollowersInTime(t *testing.T) {
	for range 20 {
		withPulse(t, 1, func(p *pulsed) {
			p.lose(cutOff(3))
			left := func() bool { return slices.Equal(p.leaders[0].InSync().Members, []ReplicaID{1, 2}) }
			if took := p.until(left); took < 12*DefaultTick || took > 22*DefaultTick {
				t.Errorf("expected a silent follower to leave the in-sync set after a second, found %v", took)
			}

			p.lose(nil)
			p.expect(quiescent)
			if members := p.leaders[0].InSync().Members; len(members) != 3 {
				t.Errorf("expected the follower to be back, found %v", members)
			}

			p.lose(cutOff(1))
			if took := p.until(func() bool { return !p.leaders[0].Leadership().Ready }); took > 2*electionTimeout+time.Millisecond {
				t.Errorf("expected a leader that is cut off to step down within %v, found %v", 2*electionTimeout, took)
			}
		})
	}
}

func TestWhatTicksLookForEndsAQuiescence(t *testing.T) {
	inSync := func(p *pulsed) bool { return len(p.leaders[0].InSync().Members) == 3 }

	for name, x := range map[string]struct {
		change func(*pulsed)
		seen   func(*pulsed) bool
	}{
		"a broker signs off":          {func(p *pulsed) { p.absent = 3 }, func(p *pulsed) bool { return !inSync(p) }},
		"a follower's volume is full": {func(p *pulsed) { p.load[3].VolumeFull = true }, func(p *pulsed) bool { return !inSync(p) }},
		"a follower's log is full":    {func(p *pulsed) { p.load[3].LogUsed = fullAt }, func(p *pulsed) bool { return p.leaders[0].admission.logFull.Load() }},
		"the leader's volume is full": {func(p *pulsed) { p.load[1].VolumeFull = true }, func(p *pulsed) bool { return !p.leaders[0].Leadership().Ready }},
	} {
		withPulse(t, 1, func(p *pulsed) {
			p.change(func() { x.change(p) })
			if took := p.until(func() bool { return x.seen(p) }); took > electionTimeout {
				t.Errorf("%s: expected the leader to see that within %v, found %v", name, electionTimeout, took)
			}
		})
	}
}

// Whichever of the brokers' heartbeats are lost or unreadable, the shards' own take over before anybody stands for election.
func TestLostHeartbeatsOfBrokersCauseNoElection(t *testing.T) {
	for seed := range uint64(30) {
		withPulse(t, 2, func(p *pulsed) {
			rng := rand.New(rand.NewPCG(seed, 0))
			share := rng.Float64()
			deaf := 1 + rng.Uint64N(6)

			p.lose(func(m *transport.Message) bool {
				if m.Raft.GetType() == raftpb.MsgPreVote {
					t.Errorf("seed %d: replica %d stands for election", seed, m.From)
				}
				if m.Shard == BrokerShard && rng.IntN(10) == 0 {
					m.Raft.Context = m.Raft.GetContext()[:rng.IntN(len(m.Raft.GetContext()))]
				}
				return m.Shard == BrokerShard && (m.To == deaf || rng.Float64() < share)
			})

			for i := range 30 {
				<-time.After(time.Duration(i) * 70 * time.Millisecond)
				p.write(p.leaders[0])
			}

			p.lose(nil)
			p.expect(quiescent)
			p.expectSameLeaders()
		})
	}
}

func TestABrokersHeartbeatKeepsItsLayout(t *testing.T) {
	mark := idleMark{shard: 0x0102, term: 0x0304, index: 0x0506}.encode()
	want := []byte{1, 2, 1, 0, 0, 4, 3, 0, 0, 0, 0, 0, 0, 6, 5, 0, 0, 0, 0, 0, 0}

	if m := beatMessage(1, 2, mark[:]); m.Shard != 0 || !slices.Equal(m.Raft.GetContext(), want) {
		t.Errorf("expected shard 0 and %x, found %d and %x", want, m.Shard, m.Raft.GetContext())
	}
}
