package shard

import "context"

// Proposer takes proposals for a shard: a Runner, or what stands before one.
type Proposer interface {
	// Propose takes p, or says why not: then neither Copied nor Done is called.
	Propose(p *Proposal) error
}

// Do proposes p, whose Done it sets, and waits for the outcomes. The error says why
// p was not taken, or that ctx has ended: then it may still be carried out.
func Do(ctx context.Context, to Proposer, p *Proposal) ([]Outcome, error) {
	done := make(chan []Outcome, 1)
	p.Done = func(outcomes []Outcome) { done <- outcomes }
	if err := to.Propose(p); err != nil {
		return nil, err
	}
	select {
	case outcomes := <-done:
		return outcomes, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// DoOne is Do for a single command that all replicas are to have.
func DoOne(ctx context.Context, to Proposer, class Class, bytes int, command any) (any, error) {
	outcomes, err := Do(ctx, to, &Proposal{Commands: []any{command}, Bytes: bytes, Acks: AcksAll, Class: class})
	if err != nil {
		return nil, err
	}
	return outcomes[0].Result, outcomes[0].Err
}

// Confirm calls readIndex (Runner.ReadIndex) and waits for its answer: nil once the replica is
// known to have led after the call.
func Confirm(ctx context.Context, readIndex func(done func(error))) error {
	done := make(chan error, 1)
	readIndex(func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
