package produce

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"
	"time"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/shard"
)

// turnBytes bounds a proposal of several partitions. A shard takes each one whole, and other connections wait until it has crossed the links.
const turnBytes = 1 << 20

// proposal is what a request has for one shard, or a part of that.
type proposal struct {
	shard.Proposal
	replica backend.Replica
	shardID metadata.ShardID
	// results has the index of each command's result, or noResult.
	results []int

	// propose sets these.
	h   *Handler
	req *request

	deadline time.Time // is set when it becomes the first of its lane
}

// noResult marks a command that only prepares the next one, whose result it shares.
const noResult = -1

// addCommand adds a command to the last proposal for its shard, or to a new one.
func addCommand(proposals []proposal, target *backend.Target, command any, bytes, result int) []proposal {
	i := len(proposals) - 1
	for i >= 0 && proposals[i].replica != target.Replica {
		i--
	}
	if i < 0 || !proposals[i].takes(bytes, result) {
		i = len(proposals)
		proposals = append(proposals, proposal{replica: target.Replica, shardID: target.Shard})
	}

	p := &proposals[i]
	p.Commands = append(p.Commands, command)
	p.results = append(p.results, result)
	p.Bytes += bytes
	return proposals
}

// takes tells whether another command belongs in the proposal. Those that share a result stay together.
func (p *proposal) takes(bytes, result int) bool {
	last := p.results[len(p.results)-1]
	return p.Bytes+bytes <= turnBytes || last == noResult || last == result
}

// propose hands each proposal to its shard, or queues it for a busy one. The request's frame is
// held until every shard has copied its batches.
func (h *Handler) propose(req *request, proposals []proposal) {
	if len(proposals) == 0 {
		return
	}

	req.results.expect(len(proposals))

	for i := range proposals {
		p := &proposals[i]
		p.h = h
		p.req = req
		req.wire.Hold()
		p.Acks = p.acks()
		p.Source = h.sourceOf(req).number
		p.Copied = req.wire.Release
		p.Done = p.done
		p.Inline = len(proposals) == 1 // Several shards work side by side.

		// An earlier batch that is not counted has its refusal noted. A retry may end that while p waits in a lane.
		req.conn.inFlight.add(p)
		if err := p.checkOrder(); err != nil {
			p.fail(err)
			continue
		}
		req.conn.lanes.submit(p)
	}
}

// source is what shards know of a connection.
type source struct {
	number    uint64
	pipelines bool
	isJava    bool
}

// sourceOf describes a request's connection. Only its reader may ask.
func (h *Handler) sourceOf(req *request) source {
	c := req.conn
	if c.source.number == 0 {
		software := req.wire.Software()
		c.source = source{number: h.sources.Add(1), pipelines: pipelines(software), isJava: software == javaLibrary}
	}
	return c.source
}

// acks is what the proposal waits for. One batch that needs the disks has all of them wait.
func (p *proposal) acks() shard.Acks {
	acks := shard.Acks(p.req.msg.Acks)
	needsDisks := func(at int) bool { return at == noResult || !p.req.results.all[at].fromMemory }
	if acks == shard.AcksAll && !slices.ContainsFunc(p.results, needsDisks) {
		return shard.AcksMemory
	}
	return acks
}

// offer proposes once, and returns false if the shard is busy. Any other error ends the proposal.
func (p *proposal) offer() bool {
	if err := p.checkOrder(); err != nil {
		p.fail(err)
		return true
	}

	err := p.replica.Propose(&p.Proposal)
	if errors.Is(err, shard.ErrBusy) {
		return false
	}
	if err != nil {
		p.fail(err)
	}
	return true
}

// checkOrder returns an error if a batch would overtake one that was refused since its validation.
func (p *proposal) checkOrder() error {
	refusals := &p.req.conn.refusals
	if refusals.empty() {
		return nil
	}

	for i, command := range p.Commands {
		produce, hasSequence := command.(*partition.Produce)
		if !hasSequence {
			continue
		}

		s, state := p.req.results.sequence(p.results[i]), p.replica.State()
		if err := cmp.Or(refusals.check(s, state, produce.Key), refusals.checkForgotten(s, state, produce.Key)); err != nil {
			return err
		}
	}
	return nil
}

// fail ends a proposal that its shard has not taken.
func (p *proposal) fail(err error) {
	p.Copied()
	p.done(slices.Repeat([]shard.Outcome{{Err: err}}, len(p.results)))
}

// done takes the shard's outcomes. A leader that was deposed without knowing it has missed batches
// and markers, and finds those that follow out of order. Producers would abort for that, or write
// again under a new epoch, so they get such an error only once a quorum has confirmed the leader.
// The same holds for a transactional batch that it takes for a duplicate.
func (p *proposal) done(outcomes []shard.Outcome) {
	if span := p.req.wire.Span; span != nil {
		span.Branch("shard", slog.Int("thermocline.shard", int(p.shardID)), slog.Int("thermocline.bytes", p.Bytes))
	}

	// Refusals are noted at once, because the connection's next batches do not wait for the quorum.
	for i, at := range p.results {
		if err := p.errorOf(outcomes, i); err != nil && at != noResult {
			p.req.conn.refusals.note(p.req.results.sequence(at), err)
		}
	}
	p.req.conn.inFlight.remove(p)

	if !slices.ContainsFunc(outcomes, outOfOrder) && !slices.ContainsFunc(p.Commands, unconfirmed) {
		p.report(outcomes)
		return
	}

	p.replica.ReadIndex(func(err error) {
		for i := range outcomes {
			if err != nil && (outOfOrder(outcomes[i]) || unconfirmed(p.Commands[i])) {
				outcomes[i].Err = err
				if at := p.results[i]; at != noResult {
					p.req.conn.refusals.note(p.req.results.sequence(at), err)
				}
			}
			if at := p.results[i]; at != noResult && errors.Is(outcomes[i].Err, partition.ErrOutOfOrderSequence) {
				// The batch before it may have been refused while both were in the shard's queue.
				outcomes[i].Err = cmp.Or(p.req.conn.refusals.cause(p.req.results.sequence(at)), outcomes[i].Err)
			}
		}

		p.report(outcomes)
	})
}

func (p *proposal) report(outcomes []shard.Outcome) {
	if p.req.results.complete(p, outcomes) {
		p.h.respond(p.req)
	}
}

func unconfirmed(command any) bool {
	produce, ok := command.(*partition.Produce)
	return ok && produce.Unconfirmed
}

// outOfOrder tells whether a command was refused for not following its producer's last one in the log.
func outOfOrder(o shard.Outcome) bool {
	if o.Err == nil {
		return false
	}
	return errors.Is(o.Err, partition.ErrOutOfOrderSequence) || errors.Is(o.Err, partition.ErrTransactionOpen) || errors.Is(o.Err, partition.ErrNoTransaction)
}

// errorOf returns why the i-th command has failed, or nil. If the commands that prepare it have
// failed too, the first of their errors is the cause.
func (p *proposal) errorOf(outcomes []shard.Outcome, i int) error {
	err := outcomes[i].Err
	if err == nil || p.results[i] == noResult {
		return err
	}

	for ; i > 0 && p.results[i-1] == noResult; i-- {
		err = cmp.Or(outcomes[i-1].Err, err)
	}
	return err
}
