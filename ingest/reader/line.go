package reader

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/transport"
)

// upgradeCheckEvery is how often an older broker is asked in the newest version again.
const upgradeCheckEvery = time.Minute

// ask is what one fetch wants to know of one broker. Its results may be read once done
// is closed.
type ask struct {
	places []Place
	of     []int // positions of places in the fetch
	from   *line
	round  int  // in which it was asked
	late   bool // nobody waits for it any more, but an answer is welcome
	ids    bool // a block of producer ids instead

	done  chan struct{}
	views []*partition.View // by place; empty without an answer
	first int64
}

func newAsk() *ask { return &ask{done: make(chan struct{})} }

// line asks one broker. What comes while a question is under way goes into the next one.
type line struct {
	leaders *Leaders
	broker  metadata.BrokerID
	to      metadata.ReplicaID
	ctx     context.Context
	stop    context.CancelFunc
	wake    chan struct{}

	up bool // the last question was answered; under Leaders.mu
	// speaks is the version of questions that the broker knows; run's.
	speaks byte
	// olderAt is when the broker last refused a newer version.
	olderAt time.Time

	mu     sync.Mutex
	queue  []*ask
	closed bool
}

func (n *line) enqueue(a *ask) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed || len(n.queue) >= mostAsks {
		close(a.done)
		return
	}
	n.queue = append(n.queue, a)
	select {
	case n.wake <- struct{}{}:
	default:
	}
}

// take returns what is asked next.
func (n *line) take() []*ask {
	n.mu.Lock()
	defer n.mu.Unlock()
	count, places := 0, 0
	for count < len(n.queue) && (count == 0 || places+len(n.queue[count].places) <= mostPlaces) {
		places += len(n.queue[count].places)
		count++
	}
	taken := n.queue[:count:count]
	if n.queue = n.queue[count:]; len(n.queue) > 0 {
		select {
		case n.wake <- struct{}{}:
		default:
		}
	}
	return taken
}

func (n *line) run() {
	conn := transport.NewLine(n.leaders.o.Lines, uint64(n.to))
	defer conn.Close()
	defer n.end()
	life := time.NewTicker(transport.AskEvery)
	defer life.Stop()
	if n.leaders.o.Send != nil {
		life.Stop()
	}
	for {
		asks := n.take()
		err := n.question(conn, asks)
		for _, a := range asks {
			close(a.done)
		}
		n.note(err)
		select {
		case <-n.ctx.Done():
			return
		case <-n.wake:
		case <-life.C:
		}
	}
}

// end answers what is still asked with nothing.
func (n *line) end() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
	for _, a := range n.queue {
		close(a.done)
	}
	n.queue = nil
}

// note remembers whether the broker answers, and says so when that changes.
func (n *line) note(err error) {
	l := n.leaders
	if err != nil {
		n.speaks = version // it may come back as a newer one
	}
	l.mu.Lock()
	was := n.up
	n.up = err == nil
	l.mu.Unlock()
	switch {
	case n.ctx.Err() != nil || was == n.up:
	case n.up:
		l.o.Logger.Info("connected to a broker with shards", "to", n.broker)
	default:
		l.o.Logger.Warn("a broker with shards does not respond", "to", n.broker, "error", err)
	}
}

// question asks for all that is wanted, or gives a sign of life.
func (n *line) question(conn *transport.Line, asks []*ask) error {
	ctx, cancel := context.WithTimeout(n.ctx, answerWait)
	defer cancel()
	var shards []shardQuestion
	at := map[metadata.ShardID]int{}
	for _, a := range asks {
		if a.ids {
			var err error
			if a.first, err = AskProducerIDs(ctx, conn); err != nil {
				return err
			}
		}
		for _, p := range a.places {
			i, ok := at[p.Shard]
			if !ok {
				i = len(shards)
				at[p.Shard] = i
				shards = append(shards, shardQuestion{shard: p.Shard, known: n.leaders.knownManifest(p.Shard)})
			}
			shards[i].parts = append(shards[i].parts, p.question())
		}
	}
	if len(shards) == 0 {
		_, err := n.send(ctx, conn, nil)
		return err
	}
	answers, err := n.bounds(ctx, conn, shards)
	if err != nil {
		return fmt.Errorf("broker %d: %w", n.broker, err)
	}
	return n.hand(asks, shards, answers, at)
}

func (n *line) send(ctx context.Context, conn *transport.Line, request []byte) ([]byte, error) {
	if send := n.leaders.o.Send; send != nil {
		return send(ctx, n.to, request)
	}
	return conn.Ask(ctx, request)
}

// bounds asks for shards' bounds, in the newest version that the broker knows. One that
// knows the first alone has no transactions.
func (n *line) bounds(ctx context.Context, conn *transport.Line, shards []shardQuestion) ([]shardAnswer, error) {
	if n.speaks < version && time.Since(n.olderAt) > upgradeCheckEvery {
		n.speaks = version // An upgrade between two questions fails neither.
	}
	for {
		b, err := n.send(ctx, conn, appendQuestion(nil, n.speaks, shards))
		if err != nil {
			return nil, err
		}
		answers, err := decodeAnswer(n.speaks, b, shards)
		if !errors.Is(err, errOlder) {
			if n.speaks < version && slices.ContainsFunc(answers, func(a shardAnswer) bool { return a.manifest == notLed }) {
				n.speaks = version // perhaps it is not that old any more
			}
			return answers, err
		}
		n.speaks, n.olderAt = b[0], time.Now()
	}
}

// hand gives each ask its views: keys were asked for in the order of the places.
func (n *line) hand(asks []*ask, shards []shardQuestion, answers []shardAnswer, at map[metadata.ShardID]int) error {
	all := make([][]*partition.View, len(shards))
	for i := range answers {
		views, err := n.views(&shards[i], &answers[i])
		if err != nil {
			return fmt.Errorf("broker %d, manifest of shard %d: %w", n.broker, shards[i].shard, err)
		}
		all[i] = views
	}
	for _, a := range asks {
		a.views = make([]*partition.View, len(a.places))
		for i, p := range a.places {
			if of := at[p.Shard]; len(all[of]) > 0 {
				a.views[i], all[of] = all[of][0], all[of][1:]
			}
		}
	}
	return nil
}

// views turns one shard's answer into Views; none if it is not led there.
func (n *line) views(q *shardQuestion, a *shardAnswer) ([]*partition.View, error) {
	if a.manifest == notLed {
		return nil, nil
	}
	m, err := n.leaders.manifest(q.shard, q.known, a)
	if m == nil || err != nil {
		return nil, err
	}
	views := make([]*partition.View, len(q.parts))
	for i := range views {
		p := &a.bounds[i]
		v := &partition.View{Key: q.parts[i].key}
		if views[i] = v; !p.exists {
			continue
		}
		v.Manifest, v.Ref, v.LogStart, v.TieredEnd, v.HW, v.LSO, v.LogEnd, v.Epoch = m, p.ref, p.logStart, p.tieredEnd, p.hw, p.lso, p.hw, p.epoch
		v.Loans = p.loans
		v.SetAborted(p.aborted)
		if p.gaps {
			v.CleanedTo = max(p.cleanedTo, 1) // The first offset is always clean, and 0 would deny the gaps.
		}
	}
	return views, nil
}

// AskProducerIDs asks a broker for a block of ids, and returns the first; 0 if it has none now.
func AskProducerIDs(ctx context.Context, conn *transport.Line) (int64, error) {
	b, err := conn.Ask(ctx, []byte{firstVersion, askIDs})
	if err != nil || len(b) < 2 {
		return 0, err
	}
	first, _ := binary.Uvarint(b[1:])
	return int64(first), nil
}
