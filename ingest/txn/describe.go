package txn

import (
	"maps"
	"math"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata"
)

// describe tells what is known of a transactional id. While an end is told, only
// those who have yet to hear are listed.
func (c *Coordinator) describe(q *request, r *kmsg.DescribeTransactionsRequest) {
	resp := kmsg.NewPtrDescribeTransactionsResponse()
	for _, id := range r.TransactionalIDs {
		st := kmsg.NewDescribeTransactionsResponseTransactionState()
		st.TransactionalID = id
		switch a := c.accounts.byID[id]; {
		case id == "":
			st.ErrorCode = kerr.InvalidRequest.Code
		case a == nil:
			st.ErrorCode = kerr.TransactionalIDNotFound.Code
		case a.out != nil:
			st.ErrorCode = kerr.CoordinatorNotAvailable.Code
		default:
			st.State, st.TimeoutMillis, st.StartTimestamp = stateNames[a.state], int32(a.timeout), a.began
			st.ProducerID, st.ProducerEpoch = a.producer.id, a.producer.epoch
			st.Topics = c.topicsOf(a)
		}
		resp.TransactionStates = append(resp.TransactionStates, st)
	}
	c.reply(q, resp)
}

// topicsOf lists who takes part as Kafka does: by topic, and a group as the partition
// that its offsets are in.
func (c *Coordinator) topicsOf(a *account) []kmsg.DescribeTransactionsResponseTransactionStateTopic {
	parts := &a.parts
	if a.state.ending() {
		parts = &a.untold
	}
	byName := map[string][]int32{}
	for at, name := range parts.partitions {
		byName[name] = append(byName[name], at.partition)
	}
	for g := range parts.groups {
		byName[metadata.OffsetsTopic] = append(byName[metadata.OffsetsTopic], int32(metadata.CoordinatorSlot(g, c.o.Slots)))
	}
	var out []kmsg.DescribeTransactionsResponseTransactionStateTopic
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		t := kmsg.NewDescribeTransactionsResponseTransactionStateTopic()
		t.Topic, t.Partitions = name, byName[name]
		slices.Sort(t.Partitions)
		t.Partitions = slices.Compact(t.Partitions)
		out = append(out, t)
	}
	return out
}

// otherStates are states that Kafka has for moments only; a filter may name them.
var otherStates = []string{"Dead", "PrepareEpochFence"}

// listTransactions lists the slot's transactional ids that pass all filters.
func (c *Coordinator) listTransactions(now int64, q *request, r *kmsg.ListTransactionsRequest) {
	resp := kmsg.NewPtrListTransactionsResponse()
	f := filter{states: map[string]bool{}, producers: map[int64]bool{}, longer: math.MinInt64}
	for _, name := range r.StateFilters {
		f.states[name] = true
		if !slices.Contains(stateNames[:], name) && !slices.Contains(otherStates, name) {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, name)
		}
	}
	for _, id := range r.ProducerIDFilters {
		f.producers[id] = true
	}
	if r.Version >= 1 && r.DurationFilterMillis >= 0 {
		f.longer = r.DurationFilterMillis
	}
	if p := r.TransactionalIDPattern; r.Version >= 2 && p != nil && *p != "" {
		var err error
		if f.pattern, err = regexp.Compile(`\A(?:` + *p + `)\z`); err != nil {
			c.fail(q, kerr.InvalidRegularExpression)
			return
		}
	}
	at := c.accounts.calendar.At(now)
	for _, a := range c.accounts.pick(func(a *account) bool { return f.passes(at, a) }) {
		st := kmsg.NewListTransactionsResponseTransactionState()
		st.TransactionalID, st.ProducerID, st.TransactionState = a.id, a.producer.id, stateNames[a.state]
		resp.TransactionStates = append(resp.TransactionStates, st)
	}
	c.reply(q, resp)
}

// filter is what ListTransactions asks for; empty sets and no pattern let all pass.
type filter struct {
	states    map[string]bool
	producers map[int64]bool
	longer    int64 // ms that the transaction must be older than
	pattern   *regexp.Regexp
}

func (f *filter) passes(at int64, a *account) bool {
	return (len(f.states) == 0 || f.states[stateNames[a.state]]) &&
		(len(f.producers) == 0 || f.producers[a.producer.id]) &&
		at-a.began > f.longer &&
		(f.pattern == nil || f.pattern.MatchString(a.id))
}
