package reader

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"sync"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/transport"
)

const (
	// lookWait bounds how long a fetch waits for leaders: an election is over by then,
	// or the consumer does better to ask for the leader itself.
	lookWait = 3 * time.Second
	// restWait is how long a fetch waits for the leaders of some partitions once those of
	// others have answered.
	restWait = 200 * time.Millisecond
	// lateAfter is how long a fetch waits for one leader before it asks others too.
	lateAfter = time.Second
	// lookAgain is the pause before a leader is asked again, or another one.
	lookAgain = 50 * time.Millisecond
	// answerWait bounds the wait for one answer.
	answerWait = 3 * time.Second
	// mostPlaces is how many partitions one question asks for, but for a single fetch's.
	mostPlaces = 50_000
	// mostAsks may wait for one broker. While it hangs they are asked more slowly than
	// they come; one too many is answered with nothing, and asked again or elsewhere.
	mostAsks = 4096
)

// ErrNoBroker: no broker with shards answers now.
var ErrNoBroker = errors.New("reader: no broker responds")

// Place is where a partition is.
type Place struct {
	Shard metadata.ShardID
	Key   partition.Key
	// From is where a consumer is who reads committed records: the View's Aborted knows
	// those from there on. -1: none is wanted.
	From int64
	// EpochBase is by how much the partition's leader epoch is above the shard's term.
	EpochBase int32
	// Visit has the leader told that a consumer fetches from Offset here.
	Visit  Visit
	Offset int64
}

func (p *Place) question() partQuestion {
	q := partQuestion{key: p.Key, from: min(p.From, math.MaxInt64-1)} // One is added to it, and the leader refuses more.
	if p.Visit != NoVisit && p.Offset >= 0 {
		q.visit, q.offset = p.Visit, p.Offset
	}
	return q
}

// Options say how to reach the leaders.
type Options struct {
	View *metadata.View
	// Lines are the options of all lines.
	Lines transport.Options
	// Send, if set, takes the place of lines, and only Look may be used. A broker with shards needs it: it has
	// no line to itself, and one to another broker would displace those that its other parts make.
	Send   func(ctx context.Context, to metadata.ReplicaID, request []byte) ([]byte, error)
	Logger *slog.Logger
}

// Leaders are the brokers with shards, as a reader asks them: over one line to each,
// whose goroutine Run owns.
type Leaders struct {
	o Options

	mu    sync.Mutex
	lines map[metadata.ReplicaID]*line
	// manifests are the newest that were heard of.
	manifests map[metadata.ShardID]heardManifest
	// others answer for shards although the metadata, which cannot be written to while
	// etcd is away, name another leader.
	others map[metadata.ShardID]otherLeader
}

// otherLeader leads a shard while the metadata say this.
type otherLeader struct {
	hint metadata.LeaderHint
	by   metadata.ReplicaID
	now  metadata.LeaderHint // what they would say if they could be written to
}

type heardManifest struct {
	digest   digest
	manifest *format.Manifest
}

// NewLeaders asks nobody before Run.
func NewLeaders(o Options) *Leaders {
	return &Leaders{o: o, lines: map[metadata.ReplicaID]*line{}, manifests: map[metadata.ShardID]heardManifest{}, others: map[metadata.ShardID]otherLeader{}}
}

// Run keeps a line to every broker with shards until ctx ends.
func (l *Leaders) Run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	changes := l.o.View.Subscribe()
	defer changes.Close()
	for {
		if changes.Take().Cluster {
			l.follow(ctx, l.o.View.Cluster(), &running)
		}
		select {
		case <-ctx.Done():
			return
		case <-changes.C:
		}
	}
}

// follow begins and ends lines as brokers come and go.
func (l *Leaders) follow(ctx context.Context, c *metadata.Cluster, running *sync.WaitGroup) {
	l.mu.Lock()
	defer l.mu.Unlock()
	there := map[metadata.ReplicaID]bool{}
	for _, b := range c.Brokers {
		if there[b.Replica] = b.Alive; !b.Alive || l.lines[b.Replica] != nil {
			continue
		}
		n := &line{leaders: l, broker: b.ID, to: b.Replica, wake: make(chan struct{}, 1), speaks: version}
		n.ctx, n.stop = context.WithCancel(ctx)
		l.lines[b.Replica] = n
		running.Go(n.run)
	}
	for id, n := range l.lines {
		if !there[id] {
			delete(l.lines, id)
			n.stop()
		}
	}
}

// Connected tells how many of the live brokers with shards answer.
func (l *Leaders) Connected() (n, live int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, line := range l.lines {
		if line.up {
			n++
		}
	}
	return n, len(l.lines)
}

// Look returns what the leaders say of partitions now, each by its place; nil where
// none has answered in time. Of a partition that its shard does not have (yet) the View
// is empty.
func (l *Leaders) Look(ctx context.Context, places []Place) []*partition.View {
	ctx, cancel := context.WithTimeout(ctx, lookWait)
	defer cancel()
	began := time.Now()
	views := make([]*partition.View, len(places))
	open := make([]int, len(places))
	for i := range open {
		open[i] = i
	}
	asked := map[*line]*ask{}
	for round := 0; ; round++ {
		l.ask(places, open, round, asked)
		l.hear(ctx, asked, views, round)
		left := open[:0]
		for _, i := range open {
			if views[i] == nil {
				left = append(left, i)
			}
		}
		if open = left; len(open) == 0 || len(open) < len(places) && time.Since(began) > restWait {
			return views
		}
		again := time.NewTimer(lookAgain)
		select {
		case <-again.C:
		case <-ctx.Done():
			again.Stop()
			return views
		}
	}
}

// hear takes over the answers to what was asked. Who hangs is waited for only once, and
// keeps nobody from the others' word: what he says later is heard in a later round.
func (l *Leaders) hear(ctx context.Context, asked map[*line]*ask, views []*partition.View, round int) {
	patience := time.NewTimer(lateAfter)
	defer patience.Stop()
	late := false
	for n, a := range asked {
		if !a.late && !late {
			select {
			case <-a.done:
			case <-patience.C:
				late = true
			case <-ctx.Done():
				late = true
			}
		}
		select {
		case <-a.done:
		default:
			a.late = true
			continue
		}
		delete(asked, n)
		for i, v := range a.views {
			if v != nil {
				views[a.of[i]] = v
			}
		}
		l.learn(a, round)
	}
}

// learn remembers who has answered although the metadata name another one.
func (l *Leaders) learn(a *ask, round int) {
	if round == 0 {
		return // they named this one, or it is known
	}
	c := l.o.View.Cluster()
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, v := range a.views {
		if v != nil {
			shard := a.places[i].Shard
			hint, _ := c.Leader(shard)
			now := metadata.LeaderHint{Shard: shard, Broker: a.from.broker, Term: uint64(max(v.Epoch-a.places[i].EpochBase, 0))}
			if was := l.others[shard]; was.by == a.from.to { // a partition that is not there has no epoch
				now.Term = max(now.Term, was.now.Term)
			}
			l.others[shard] = otherLeader{hint, a.from.to, now}
		}
	}
}

// Leader returns who leads a shard: whom the metadata name, or who has answered since in
// a later term. Consumers are sent there for the tail, and would stay with one that is dead.
func (l *Leaders) Leader(shard metadata.ShardID) (metadata.LeaderHint, bool) {
	hint, ok := l.o.View.Cluster().Leader(shard)
	l.mu.Lock()
	defer l.mu.Unlock()
	if other, known := l.others[shard]; known && other.hint.Equal(hint) && other.now.Term > hint.Term {
		return other.now, true
	}
	return hint, ok
}

// lineTo chooses whom to ask for a shard: first who is known to lead it, then all in
// turn, and him in between. Callers hold mu.
func (l *Leaders) lineTo(c *metadata.Cluster, shard metadata.ShardID, round int) *line {
	hint, _ := c.Leader(shard)
	if round%2 == 1 && len(c.Brokers) > 0 {
		return l.lines[c.Brokers[round/2%len(c.Brokers)].Replica]
	}
	if other := l.others[shard]; other.by != 0 && other.hint.Equal(hint) && l.lines[other.by] != nil {
		return l.lines[other.by]
	}
	if b := c.Broker(hint.Broker); b != nil {
		return l.lines[b.Replica]
	}
	return nil
}

// ask puts a question for each leader concerned into its line's queue, unless one of
// this fetch is still there.
func (l *Leaders) ask(places []Place, open []int, round int, asked map[*line]*ask) {
	c := l.o.View.Cluster()
	l.mu.Lock()
	defer l.mu.Unlock()
	var asks []*ask
	for _, i := range open {
		n := l.lineTo(c, places[i].Shard, round)
		if n == nil {
			continue
		}
		a := asked[n]
		if a == nil {
			a = newAsk()
			a.from, a.round, a.late = n, round, !n.up
			asked[n], asks = a, append(asks, a)
		}
		if a.round == round {
			a.places, a.of = append(a.places, places[i]), append(a.of, i)
		}
	}
	for _, a := range asks {
		a.from.enqueue(a)
	}
}

// ProducerIDs takes a block of producer ids from any broker.
func (l *Leaders) ProducerIDs(ctx context.Context) (int64, error) {
	l.mu.Lock()
	lines := make([]*line, 0, len(l.lines))
	for _, n := range l.lines {
		lines = append(lines, n)
	}
	l.mu.Unlock()
	for _, n := range lines {
		a := newAsk()
		a.ids = true
		n.enqueue(a)
		select {
		case <-a.done:
			if a.first > 0 {
				return a.first, nil
			}
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	return 0, ErrNoBroker
}

// manifest returns what an answer says of a shard's manifest, and keeps it.
func (l *Leaders) manifest(shard metadata.ShardID, asked digest, a *shardAnswer) (*format.Manifest, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	have := l.manifests[shard]
	if a.manifest == asKnown {
		if have.digest != asked {
			return nil, nil // another leader's was newer: ask again
		}
		return have.manifest, nil
	}
	m, _, err := format.DecodeManifest(a.encoded)
	if err != nil {
		return nil, err
	}
	l.manifests[shard] = heardManifest{a.digest, m}
	return m, nil
}

func (l *Leaders) knownManifest(shard metadata.ShardID) digest {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.manifests[shard].digest
}
