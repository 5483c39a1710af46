package api

import (
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/cmd/console/survey"
	"thermocline/cmd/internal/slotlist"
)

// Transactions are a page of the transactional ids that the caller may describe, those with an
// open transaction first.
type Transactions struct {
	Total int `json:"total"`
	// Open counts those of Total whose state is Ongoing.
	Open         int                      `json:"open"`
	Transactions survey.List[Transaction] `json:"transactions"`
	// Partial: a coordinator has not responded, and its ids or their details are missing.
	Partial bool `json:"partial"`
}

// Transaction is the current or last one of a transactional id.
type Transaction struct {
	ID       string `json:"transactional_id"`
	Producer int64  `json:"producer_id"`
	// State is Kafka's: Ongoing, CompleteCommit and so on.
	State string `json:"state"`
	// Started and Timeout are absent unless it is open.
	Started *int64 `json:"started_ms,omitempty"`
	Timeout *int32 `json:"timeout_ms,omitempty"`
	// Topics are the first 50 that it writes to, and Partitions counts the partitions of all.
	Topics     survey.List[string] `json:"topics"`
	Partitions int                 `json:"partitions"`
}

const ongoing = "Ongoing"

func listTransactions(c *call, in search) (out Transactions, _ error) {
	listed, missing, err := slotlist.Transactions(c.ctx, c.kafka(), nil)
	if failedEverywhere(err) {
		return out, err
	}
	out.Partial = err != nil || missing > 0 || lacksCoordinator(c.station.View().Cluster())

	var open, others []Transaction
	for _, t := range listed.Sorted() {
		one := Transaction{ID: t.TxnID, Producer: t.ProducerID, State: t.State}
		switch {
		case !in.finds(one.ID):
		case one.State == ongoing:
			open = append(open, one)
		default:
			others = append(others, one)
		}
	}

	out.Open = len(open)
	out.Total = len(open) + len(others)
	out.Transactions = page(slices.Concat(open, others), in.paging)

	if err := c.describeOpen(out.Transactions); err != nil {
		out.Partial = true
	}
	return out, nil
}

// describeOpen adds the details of those transactions that are open, as far as their coordinators respond.
func (c *call) describeOpen(list []Transaction) error {
	var open []string
	for _, t := range list {
		if t.State == ongoing {
			open = append(open, t.ID)
		}
	}
	if len(open) == 0 {
		return nil // An empty list would describe them all.
	}

	described, err := c.admin().DescribeTransactions(c.ctx, open...)
	for i := range list {
		t := &list[i]
		d, ok := described[t.ID]
		if !ok || d.Err != nil || d.State != ongoing {
			continue
		}

		topics := d.Topics.Topics()
		slices.Sort(topics)

		t.Started = &d.StartTimestamp
		t.Timeout = &d.TimeoutMillis
		t.Topics = page(topics, paging{})
		d.Topics.Each(func(string, int32) { t.Partitions++ })
	}
	return err
}

// failedEverywhere tells an error that leaves nothing to show from that of some brokers.
func failedEverywhere(err error) bool {
	some, ok := errors.AsType[*kadm.ShardErrors](err)
	return err != nil && (!ok || some.AllFailed)
}
