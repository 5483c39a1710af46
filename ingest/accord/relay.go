package accord

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"thermocline/metadata"
)

const (
	// relayFor is how long a way round is used before the direct one is tried again.
	relayFor = 30 * time.Second
	// relayHeadLen is that of a question of kind 3, before the one that it carries.
	relayHeadLen = 10
)

var errNotRelayed = errors.New("accord: a third broker got no response either")

// Relay takes questions round a cut link, by way of a third broker. Two brokers that do not
// reach each other may both go on leading, each with the third for its majority; without a
// way round, transactions that span the two would stand still, and their readers with them.
//
// It has a goroutine for each question that it passes on, as many as a transport.Talk lets
// be unanswered, for answerWait at most.
type Relay struct {
	// Direct asks a replica's broker itself; Local answers what this broker is asked.
	Direct func(ctx context.Context, to metadata.ReplicaID, question []byte) ([]byte, error)
	Local  func(from uint64, question []byte, answer func([]byte))
	// Others lists the replicas of the other brokers that are alive.
	Others func() []metadata.ReplicaID

	ways sync.Map // metadata.ReplicaID -> way
}

// way is the one round a link that has failed.
type way struct {
	via   metadata.ReplicaID
	until time.Time
}

// Ask asks once, for answerWait at most (Options.Ask). After a failure, the next question
// takes the other way.
func (r *Relay) Ask(ctx context.Context, to metadata.ReplicaID, question []byte) ([]byte, error) {
	// A third broker that hangs keeps its connections, and must not keep the question.
	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	if w, ok := r.ways.Load(to); ok {
		answer, err := r.askVia(ctx, w.(way).via, to, question)
		if err != nil {
			r.ways.CompareAndDelete(to, w)
		} else if time.Now().After(w.(way).until) {
			go r.probe(context.WithoutCancel(ctx), to, w.(way))
		}
		return answer, err
	}
	answer, err := r.Direct(ctx, to, question)
	if err != nil && !errors.Is(err, context.Canceled) {
		if thirds := slices.DeleteFunc(r.Others(), func(id metadata.ReplicaID) bool { return id == to }); len(thirds) > 0 {
			r.ways.Store(to, way{thirds[rand.IntN(len(thirds))], time.Now().Add(relayFor)})
		}
	}
	return answer, err
}

// probe tries the direct link with an empty question, so that no real one is lost on it.
func (r *Relay) probe(ctx context.Context, to metadata.ReplicaID, old way) {
	renewed := way{old.via, time.Now().Add(relayFor)}
	if !r.ways.CompareAndSwap(to, old, renewed) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	if _, err := r.Direct(ctx, to, nil); err == nil {
		r.ways.CompareAndDelete(to, renewed)
	}
}

// Echo has another broker pass an empty question on to this one, self. It is nil if each has
// reached the other.
func (r *Relay) Echo(ctx context.Context, via, self metadata.ReplicaID) error {
	_, err := r.askVia(ctx, via, self, nil) // a refusal is an answer too
	return err
}

func (r *Relay) askVia(ctx context.Context, via, to metadata.ReplicaID, question []byte) ([]byte, error) {
	head := binary.LittleEndian.AppendUint64([]byte{version, askRelay}, uint64(to))
	answer, err := r.Direct(ctx, via, append(head, question...))
	if err != nil {
		return nil, err
	}
	if len(answer) < 2 {
		return nil, errNotRelayed
	}
	return answer[1:], nil
}

// Hear takes what another broker asks (transport.Options.Talk). It does not block. A
// question is passed on once at most.
func (r *Relay) Hear(from uint64, question []byte, answer func([]byte)) {
	if !relayed(question) || relayed(question[relayHeadLen:]) {
		r.Local(from, question, answer)
		return
	}
	to := metadata.ReplicaID(binary.LittleEndian.Uint64(question[2:]))
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), answerWait)
		defer cancel()
		theirs, _ := r.Direct(ctx, to, question[relayHeadLen:]) // none tells of the failure
		answer(append([]byte{version}, theirs...))
	}()
}

func relayed(question []byte) bool {
	return len(question) >= relayHeadLen && question[0] == version && question[1] == askRelay
}
