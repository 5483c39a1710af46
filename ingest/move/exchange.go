package move

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"thermocline/metadata"
)

// announceMax is how long a broker is waited for that is to hear a notice. It is told again.
const announceMax = time.Second

var errNoAnswer = errors.New("no leader responds")

// Exchange is the Peers of one broker's Movers. It needs no metadata store, only what was last
// known of that. It has a goroutine for each question that it answers, for frozenMax at most.
type Exchange struct {
	Self    metadata.BrokerID
	Cluster func() *metadata.Cluster
	// Send asks another broker, whose Hear answers.
	Send func(ctx context.Context, to metadata.ReplicaID, question []byte) ([]byte, error)
	// Learn has this broker take a notice in. It does not block.
	Learn func(*Notice)

	movers sync.Map // metadata.ShardID -> *Mover
}

// Serve has a Mover answer for its shard until end is called.
func (e *Exchange) Serve(m *Mover) (end func()) {
	e.movers.Store(m.ID, m)
	return func() { e.movers.CompareAndDelete(m.ID, m) }
}

// Ask implements Peers. It asks all replicas at once and takes the first answer: the metadata may
// name a leader that hangs, and be away. Only large parcels go to that one alone.
func (e *Exchange) Ask(ctx context.Context, to metadata.ShardID, q Question) (Answer, error) {
	c := e.Cluster()
	var brokers []*metadata.Broker
	row := c.Shard(to)
	hint, _ := c.Leader(to)
	for _, b := range c.Brokers {
		member := false
		if row != nil {
			_, member = row.BrokerOf(b.Replica)
		}
		if b.ID == hint.Broker || member && q.Size <= pieceMax {
			brokers = append(brokers, b)
		}
	}
	a, err := decodeAnswer(e.first(ctx, brokers, q.encode(to)))
	if err != nil {
		return a, fmt.Errorf("shard %d: %w", to, err)
	}
	return a, nil
}

// Announce implements Peers.
func (e *Exchange) Announce(ctx context.Context, n *Notice) {
	ctx, cancel := context.WithTimeout(ctx, announceMax)
	defer cancel()
	alive := slices.DeleteFunc(slices.Clone(e.Cluster().Brokers), func(b *metadata.Broker) bool { return !b.Alive && b.ID != e.Self })
	e.first(ctx, alive, (&Question{Kind: announce, Notice: n}).encode(0)) // all answers are empty
}

// first sends a question to brokers, and returns the first answer that is not empty.
func (e *Exchange) first(ctx context.Context, brokers []*metadata.Broker, question []byte) []byte {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	answers := make(chan []byte, len(brokers))
	for _, b := range brokers {
		asking.Go(func() {
			if b.ID == e.Self {
				answers <- e.answer(ctx, question)
				return
			}
			answer, _ := e.Send(ctx, b.Replica, question) // none tells of the failure
			answers <- answer[min(len(answer), 1):]
		})
	}
	for range brokers {
		if answer := <-answers; len(answer) > 0 {
			return answer
		}
	}
	return nil
}

// Hear takes what another broker asks. It does not block.
func (e *Exchange) Hear(question []byte, answer func([]byte)) {
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), frozenMax)
		defer cancel()
		answer(append([]byte{version}, e.answer(ctx, question)...))
	}()
}

// answer is empty unless the shard that is asked is led here, and has one.
func (e *Exchange) answer(ctx context.Context, question []byte) []byte {
	to, q, err := decodeQuestion(question)
	if err != nil {
		return nil
	}
	found, led := e.movers.Load(to)
	if q.Notice != nil && (led || q.Kind == announce) {
		e.Learn(q.Notice)
	}
	if !led {
		return nil
	}
	m := found.(*Mover)
	a, err := m.Answer(ctx, q)
	if err != nil {
		m.Logger.Debug("a request about a partition move failed", "from", q.Shard, "error", err)
		return nil
	}
	return a.encode()
}
