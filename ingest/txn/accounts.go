package txn

import (
	"fmt"
	"slices"
	"strings"

	"thermocline/ingest/journal"
)

// accounts are the transactional ids of a slot, and what the replicated map lacks of them.
//
// An account is in byID from its first InitProducerID until it expires, and in changed from
// when something of it is to be written until the end of the call.
type accounts struct {
	byID     map[string]*account
	changed  []*account
	calendar journal.Calendar
}

// load is Coordinator.Load.
func (s *accounts) load(key string, value []byte) error {
	k, err := parseKey(key)
	if k.id == "" {
		return fmt.Errorf("txn: record key %x: %w", key, err)
	}
	a := s.byID[k.id]
	if a != nil && a.out != nil {
		return a.out
	}
	switch {
	case err != nil:
	case k.kind == kindAccount:
		if a, err = parseAccount(k.id, value); err == nil {
			s.byID[k.id] = a
			s.calendar.Saw(a.changed)
		}
	case a == nil || a.stored.additions != k.addition:
		err = fmt.Errorf("what comes before it is missing")
	default:
		a.stored.additions++
		err = parseAddition(a, value)
	}
	if err != nil {
		err = fmt.Errorf("txn: record of transactional id %q, key %x: %w", k.id, key, err)
		s.byID[k.id] = &account{id: k.id, out: err}
	}
	return err
}

// pick lists accounts by transactional id, without those that are out of service.
func (s *accounts) pick(which func(*account) bool) []*account {
	var out []*account
	for _, a := range s.byID {
		if a.out == nil && which(a) {
			out = append(out, a)
		}
	}
	slices.SortFunc(out, func(a, b *account) int { return strings.Compare(a.id, b.id) })
	return out
}

// store notes that the account has changed.
func (s *accounts) store(now int64, a *account) {
	a.changed = s.calendar.Stamp(now)
	a.stored.whole = true
	s.list(a)
}

func (s *accounts) list(a *account) {
	if !a.stored.listed {
		a.stored.listed = true
		s.changed = append(s.changed, a)
	}
}

// flush writes what has changed, each account once however often it did.
func (s *accounts) flush(j *journal.Journal) {
	for i, a := range s.changed {
		j.Write(a.records()...)
		s.changed[i] = nil
	}
	s.changed = s.changed[:0]
}

// expire forgets the transactional ids that have not been used for so many ms.
func (s *accounts) expire(now, unused int64) {
	for _, a := range s.pick(func(a *account) bool {
		return a.state != ongoing && !a.state.ending() && s.calendar.Reached(now, a.changed+unused)
	}) {
		a.stored.gone = true
		s.list(a)
		delete(s.byID, a.id)
	}
}
