package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/localstack/faults"
	"thermocline/localstack/faults/history"
	"thermocline/localstack/faults/members"
	"thermocline/localstack/faults/transactions"
)

// VerifySoFar holds the calls against what the leaders' consumer has been shown, while all go on:
// a long run is to fail while the brokers' logs still have the evidence.
func (c *Clients) VerifySoFar() error {
	shown, err := c.polls[""].Logs()
	ops := slices.DeleteFunc(c.records.Ops(), func(op history.Op) bool {
		return op.Outcome == history.Acked && op.Offset >= int64(len(shown[op.Partition]))
	})
	return errors.Join(err, history.Check(ops, shown))
}

// Verify stops those who write, lets those who read catch up, and compares what all have
// seen with the logs as they come back from the store.
func (c *Clients) Verify(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 4*patience)
	defer cancel()
	if err := errors.Join(c.producers.Stop(ctx), c.transactors.Stop(ctx)); err != nil {
		return err
	}
	adm, err := faults.Admin(c.w.Cluster)
	if err != nil {
		return err
	}
	defer adm.Close()
	ops, told := c.records.Ops(), c.records.Ends()
	logs, err := c.w.readCold(ctx, events, ops)
	if err != nil {
		return err
	}
	ends := map[int32]int64{}
	for p, log := range logs {
		ends[p] = int64(len(log))
	}
	c.w.Say("checking %d records (%d acknowledged), %d high watermarks, %d transactions (%d committed) and %d of the job",
		len(ops), c.records.Acked(), len(told), len(c.txns.History().Txns), c.txns.Ended(transactions.Committed), c.job.Committed())
	if len(told) == 0 {
		return errors.New("no broker has told a high watermark")
	}
	return errors.Join(history.Check(ops, logs), history.CheckEnds(told, ops, logs), c.verifyPolls(ctx, logs), verifyReplays(c.w, logs),
		c.verifyGroups(ctx, adm, ends), c.verifyTransactions(ctx, adm, ends), c.verifyShareGroup(ctx, logs, ends))
}

// readCold moves a topic into the store, and reads it.
func (w *World) readCold(ctx context.Context, topic string, ops []history.Op) (map[int32][]history.Entry, error) {
	if err := w.CLI(ctx, "topic", "roll", topic, "--wait", "--timeout", patience.String()); err != nil {
		return nil, err
	}
	return readAll(ctx, w, topic, ops)
}

func readAll(ctx context.Context, w *World, topic string, ops []history.Op) (map[int32][]history.Entry, error) {
	all := make([]int32, partitions)
	for p := range all {
		all[p] = int32(p)
	}
	return history.Read(ctx, w.Bootstrap(), topic, all, ops)
}

func (c *Clients) verifyPolls(ctx context.Context, logs map[int32][]history.Entry) (found error) {
	for rack, polls := range c.polls {
		behind := await(ctx, "it has read all", func() error {
			shown, _ := polls.Logs()
			for p := range logs {
				if len(shown[p]) < len(logs[p]) {
					return fmt.Errorf("%d of %d records of partition %d", len(shown[p]), len(logs[p]), p)
				}
			}
			return nil
		})
		shown, err := polls.Logs()
		if err = errors.Join(behind, err, history.CheckPolls(shown, logs)); err != nil {
			found = errors.Join(found, fmt.Errorf("the consumer of rack %q: %w", rack, err))
		}
	}
	return found
}

func (c *Clients) verifyGroups(ctx context.Context, adm *kadm.Client, ends map[int32]int64) (found error) {
	for _, g := range c.groups {
		behind := await(ctx, "it has committed all", func() error { return faults.Lag(ctx, adm, g.Group, events, ends) })
		if behind != nil {
			c.explain([]string{"group " + g.Group})
		}
		h := g.seen.History()
		for i := range h.Commits {
			// Answers get lost here: an earlier attempt at a refused commit may have been accepted.
			h.Commits[i].Known = h.Commits[i].Accepted
		}
		if err := errors.Join(behind, members.Check(h, ends)); err != nil {
			found = errors.Join(found, fmt.Errorf("group %s: %w", g.Group, err))
		}
	}
	return found
}

func (c *Clients) verifyTransactions(ctx context.Context, adm *kadm.Client, eventEnds map[int32]int64) error {
	if err := await(ctx, "the job is done", func() error { return faults.Lag(ctx, adm, c.job.Group, events, eventEnds) }); err != nil {
		c.explain([]string{"the job"})
		return err
	}
	var ends map[int32]int64
	if err := await(ctx, "no transaction is open", func() (err error) { ends, err = transactions.Ends(ctx, adm, ledger); return err }); err != nil {
		c.explain([]string{"transactions"})
		return err
	}
	o := transactions.ReadOptions{Bootstrap: c.w.Bootstrap(), Topic: ledger, Name: "afterwards"}
	raw, rawErr := transactions.Read(ctx, o, ends)
	o.Committed = true
	cold, coldErr := transactions.Read(ctx, o, ends)
	hot, hotErr := c.committed.Upto(ctx, ends)
	offsets, err := transactions.Offsets(ctx, adm, ledger, transactors)
	if err = errors.Join(err, rawErr, coldErr, hotErr); err != nil {
		return err
	}
	return errors.Join(transactions.Check(c.txns.History(), raw.Logs, offsets, hot, cold), c.job.Verify(ctx, adm))
}

// save writes every call; its times are nanoseconds since the clients were started.
func (c *Clients) save() error {
	all := map[string]any{"produced": c.records.Ops(), "high watermarks": c.records.Ends(), "transactions": c.txns.History()}
	for rack, polls := range c.polls {
		all["polled in rack "+rack], _ = polls.Logs()
	}
	for _, g := range c.groups {
		all["group "+g.Group] = g.seen.History()
	}
	if c.shared != nil {
		all[shareGroup], _ = c.shared.History()
	}
	text, err := json.Marshal(all)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(c.w.dir, "history.json"), text, 0o644)
}
