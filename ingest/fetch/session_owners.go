package fetch

import "thermocline/ingest/wire"

// sessionOwner is who has opened a session: the user, the address and the connection. Without
// logins all users are the same, and the other two tell clients apart.
type sessionOwner [3]string

func ownerOf(r *wire.Request) sessionOwner {
	return sessionOwner{r.Principal.Name, r.ClientHost(), r.Remote()}
}

// holdings counts the sessions of type S and their partitions, by owner. Anybody may use room that
// is free. When there is none, it names a session of whoever has most, so that nobody can keep the
// others out.
//
// It is a tree with a level for each part of sessionOwner. The zero value is empty.
type holdings[S comparable] struct {
	sessions, partitions int
	below                map[string]*holdings[S]
	// sizes has the partitions of a connection's sessions.
	sizes map[S]int
}

// set records a session, or its new size.
func (h *holdings[S]) set(owner sessionOwner, s S, partitions int) {
	h.remove(owner, s)

	at := h
	for _, name := range owner {
		at.sessions++
		at.partitions += partitions
		if at.below == nil {
			at.below = map[string]*holdings[S]{}
		}
		if at.below[name] == nil {
			at.below[name] = &holdings[S]{}
		}
		at = at.below[name]
	}

	at.sessions++
	at.partitions += partitions
	if at.sizes == nil {
		at.sizes = map[S]int{}
	}
	at.sizes[s] = partitions
}

// remove forgets a session, if it is recorded.
func (h *holdings[S]) remove(owner sessionOwner, s S) { h.removeBelow(owner[:], s) }

func (h *holdings[S]) removeBelow(path []string, s S) (partitions int, found bool) {
	if len(path) == 0 {
		partitions, found = h.sizes[s]
		delete(h.sizes, s)
	} else if next := h.below[path[0]]; next != nil {
		partitions, found = next.removeBelow(path[1:], s)
		if next.sessions == 0 {
			delete(h.below, path[0])
		}
	}

	if found {
		h.sessions--
		h.partitions -= partitions
	}
	return partitions, found
}

// yieldSession names a session that is to end so that an owner can have one more.
func (h *holdings[S]) yieldSession(to sessionOwner) (S, bool) {
	return h.yield(to, 1, func(h *holdings[S]) int { return h.sessions })
}

// yieldPartitions names a session that is to end so that an owner can have n more partitions.
func (h *holdings[S]) yieldPartitions(to sessionOwner, n int) (S, bool) {
	return h.yield(to, n, func(h *holdings[S]) int { return h.partitions })
}

// yield looks for another user, then another address of the same user, then another connection of
// that address, who has more than the owner will have. So whoever loses a session cannot take it back.
func (h *holdings[S]) yield(to sessionOwner, wanted int, amount func(*holdings[S]) int) (session S, found bool) {
	at := h
	for _, name := range to {
		own := at.below[name]
		if own == nil {
			own = &holdings[S]{}
		}

		most := at.largest(amount)
		if most != nil && amount(most) > amount(own)+wanted {
			return most.largestSession(amount), true
		}
		at = own
	}
	return session, false
}

// largest returns nil if there is nothing below.
func (h *holdings[S]) largest(amount func(*holdings[S]) int) (most *holdings[S]) {
	for _, next := range h.below {
		if most == nil || amount(next) > amount(most) {
			most = next
		}
	}
	return most
}

func (h *holdings[S]) largestSession(amount func(*holdings[S]) int) (session S) {
	if next := h.largest(amount); next != nil {
		return next.largestSession(amount)
	}

	most := -1
	for s, partitions := range h.sizes {
		if partitions > most {
			session, most = s, partitions
		}
	}
	return session
}
