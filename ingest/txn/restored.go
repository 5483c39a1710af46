package txn

import (
	"iter"
	"math"

	"thermocline/ingest/journal"
)

// Restored turns a record of a coordinator slot into the one that a cluster begins with
// that is restored out of its bucket; nil: without it. Nothing is under way, requests of
// the producers that there were are fenced, and whoever begins gets a new producer id. A
// record that cannot be read stays: its transactional id is out of service.
//
// The new producer's transactions count from 1. The next restore would otherwise take the
// numbers below its first for transactions that are lost, and abort all later ones.
func Restored(key string, value []byte) []byte {
	k, err := parseKey(key)
	if err != nil {
		return value
	}
	if k.kind == kindAddition {
		return nil
	}
	a, err := parseAccount(k.id, value)
	if err != nil {
		return value
	}
	return accountValue(&account{
		producer: producer{a.producer.id, math.MaxInt16}, former: nobody, marker: nobody,
		timeout: a.timeout, began: -1, changed: a.changed,
	})
}

// Ongoing returns the transactional id of a coordinator slot's record, if that tells of an open transaction.
func Ongoing(key string, value []byte) (id string, open bool) {
	k, err := parseKey(key)
	if err != nil || k.kind != kindAccount {
		return "", false
	}

	a, err := parseAccount(k.id, value)
	return k.id, err == nil && a.state == ongoing
}

// Verdict is what a coordinator that may be behind knows of a producer's transactions.
type Verdict struct {
	// Committed is the number of the newest one, if that was committed; else 0.
	Committed uint64
	// Telling: the coordinator has yet to tell its participants so.
	Telling bool
}

// Retire returns the changes that fence all producers of a slot for good, as Restored does, and
// the verdicts by producer id. It is for a slot whose participants live on: what is ongoing is
// aborted, and what is decided is still told.
func Retire(records iter.Seq2[string, []byte]) (changes []journal.Record, verdicts map[int64]Verdict) {
	slot := accounts{byID: map[string]*account{}}
	for key, value := range records {
		_ = slot.load(key, value) // that id stays as it is, and its coordinator reports it
	}
	verdicts = map[int64]Verdict{}
	for _, a := range slot.pick(func(*account) bool { return true }) {
		if a.state == ongoing {
			if a.state, a.marker = prepareAbort, a.producer.raised(); a.parts.none() {
				a.state = completeAbort
			}
		}
		verdicts[a.producer.id] = Verdict{}
		if a.state.committed() {
			verdicts[a.marker.id] = Verdict{Committed: a.number, Telling: a.state.ending()}
		}
		a.producer.epoch, a.former, a.stored.whole = math.MaxInt16, nobody, true
		changes = append(changes, a.records()...)
	}
	return changes, verdicts
}
