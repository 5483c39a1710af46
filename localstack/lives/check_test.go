package lives

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
)

// wanted is what a reading of a partition must have.
type wanted struct {
	// All records with offsets in [from, to) must be there.
	from, to int64
	// No record below the offset deleted may be.
	deleted int64
	// What is missing below the offset known must be named.
	known int64
}

func everything(entry) bool { return true }
func nothing(entry) bool    { return false }

// wanted works out what a tool owes of a partition. Its snapshots have the entries that are
// covered. With a zero time all that was uploaded is due; else what was uploaded of the covered
// entries, unless it had been deleted by that time.
func (p *partitionLog) wanted(covered func(entry) bool, at time.Time) wanted {
	var w wanted
	for _, e := range p.events {
		if !covered(e.entry) {
			break
		}
		if e.kind == startEvent {
			w.deleted = e.offset
		} else {
			w.known = e.offset + 1
		}
	}
	for _, e := range p.events {
		if e.kind == startEvent && (at.IsZero() || !e.at.After(at)) {
			w.from = e.offset
		}
	}
	w.to = w.from

	// A later trim has taken records before their upload. The partition keeps its earlier ones, and names the rest as missing.
	neverUploaded := func(e *event) bool {
		return e.kind != startEvent && !e.uploaded && e.offset >= w.deleted && e.offset < w.from
	}
	if !at.IsZero() && slices.ContainsFunc(p.events, neverUploaded) {
		return w
	}

	for _, e := range p.events {
		if e.kind != startEvent && e.offset == w.to && e.uploaded && (at.IsZero() || e.offset < w.known) {
			w.to++
		}
	}
	return w
}

// hasDue tells whether a tool owes any record of the topic.
func (t *topic) hasDue(covered func(entry) bool, at time.Time) bool {
	return slices.ContainsFunc(t.partitions, func(p *partitionLog) bool {
		w := p.wanted(covered, at)
		return w.from < w.to
	})
}

// has tells whether a marker is among what must be in the bucket.
func (w wanted) has(marker *event) bool {
	return marker != nil && marker.uploaded && marker.offset < w.to
}

// audit compares one result of a tool, or the running cluster, with a history.
type audit struct {
	*life
	what string
	// seen and unseen have a partition in which a transaction's records are visible, and one in
	// which they are not.
	seen, unseen map[*transaction]*partitionLog
	// hidden are the records of committed transactions that are there, and count as aborted.
	hidden map[*event]bool
	// abortsHalves: the tool has said that it undoes transactions which lack a part.
	abortsHalves bool
	// mixed: the result goes on into the history that a recovery has begun.
	mixed bool
	// gaps: the tool has named some.
	gaps bool
	// overtaken: the result has records that a recovery has given up since.
	overtaken bool
}

func (l *life) newAudit(what string) *audit {
	return &audit{life: l, what: what, seen: map[*transaction]*partitionLog{}, unseen: map[*transaction]*partitionLog{}, hidden: map[*event]bool{}}
}

// partition checks a reading. due tells which committed transactions must be visible there.
func (a *audit) partition(p *partitionLog, r *reading, w wanted, due func(*transaction) bool) {
	a.t.Helper()
	switch end := r.endIn(p); {
	case end > p.end:
		a.failf("%s: too long: %v ends at %d, and only %d offsets were acknowledged", a.what, p, end, p.end)
	case r.lacks(w.from, w.to, end):
		a.failf("%s: records are lost: %v has the offsets [%d, %d), expected at least [%d, %d); %d are said to be missing", a.what, p, r.start, end, w.from, w.to, r.missing)
	case r.start < min(w.deleted, end):
		a.failf("%s: deleted records are back: %v begins at %d, expected %d", a.what, p, r.start, w.deleted)
	case w.known > w.from && r.end+r.missing < w.known && !r.inGap(w.known-1):
		a.failf("%s: a loss is not named: %v ends at %d and %d offsets are said to be missing, but a snapshot knows of %d", a.what, p, r.end, r.missing, w.known)
	}
	strangers := maps.Clone(r.records)
	// replaced has the keys of which a later record is there, or a later tombstone was; gone those
	// whose tombstone has been compacted away.
	replaced, gone := map[string]bool{}, map[string]int64{}
	for _, e := range slices.Backward(p.events) {
		if e.kind != recordEvent || e.offset < r.start {
			continue
		}
		x := e.transaction
		found, there := r.records[e.offset]
		delete(strangers, e.offset)
		switch {
		case there && found != e.record:
			a.failf("%s: wrong record: offset %d of %v has %.30q, expected %.30q", a.what, e.offset, p, found, e.record)
		case there && e.hidden():
			a.failf("%s: an aborted or open transaction is visible at offset %d of %v", a.what, e.offset, p)
		case there && gone[e.key] > 0:
			a.failf("%s: a deleted key is back: offset %d of %v, whose tombstone at %d is gone", a.what, e.offset, p, gone[e.key])
		case there:
			replaced[e.key], a.seen[x] = true, p
		case e.hidden(), e.offset >= r.stable && e.offset < r.end:
		case e.offset < r.end && r.inGap(e.offset):
			replaced[e.key] = true
		case e.offset >= r.endIn(p):
			if a.hidden[e] = true; e.offset >= w.from {
				a.unseen[x] = p
			}
		case p.topic.compacted && replaced[e.key]:
		case p.topic.compacted && e.value == "":
			replaced[e.key], gone[e.key] = true, e.offset
		case e.partial && (a.abortsHalves || e.marker >= r.end):
			a.hidden[e] = true
		case x == nil:
			a.failf("%s: a record is missing: offset %d of %v", a.what, e.offset, p)
		case due(x):
			a.failf("%s: a committed transaction is missing: %v, at offset %d of %v", a.what, x, e.offset, p)
		default:
			a.unseen[x], a.hidden[e] = p, true
		}
	}
	if len(strangers) > 0 {
		a.failf("%s: %v has records that were never acknowledged, at the offsets %v", a.what, p, slices.Sorted(maps.Keys(strangers)))
	}
}

// topics checks which topics there are. Those that were deleted before a time must be gone, and
// those that are required must be there.
func (a *audit) topics(h *history, got *cluster, deletedBefore time.Time, required func(*topic) bool) {
	a.t.Helper()
	names, known := map[string]*topic{}, 0
	for _, t := range h.topics {
		readings, there := got.topics[t.id]
		switch {
		case !there && required(t):
			a.failf("%s: a topic is lost: %v", a.what, t)
		case !there:
			continue
		case !t.deleted.IsZero() && t.deleted.Before(deletedBefore):
			a.failf("%s: a deleted topic is back: %v", a.what, t)
		case names[t.name] != nil:
			a.failf("%s: two topics have one name: %v and %v", a.what, names[t.name], t)
		case len(readings) > len(t.partitions):
			a.failf("%s: %v has %d partitions, expected %d", a.what, t, len(readings), len(t.partitions))
		}
		names[t.name] = t
		known++
	}
	if known != len(got.topics) {
		a.failf("%s: of %d topics only %d were ever created", a.what, len(got.topics), known)
	}
}

// offsets checks that no group is beyond the end of a partition, and that the readers are not
// behind their last commit that is covered.
func (a *audit) offsets(h *history, got *cluster, covered func(entry) bool) {
	a.t.Helper()
	for _, t := range h.topics {
		for n, r := range got.topics[t.id] {
			if at := got.position(readers, t.name, int32(n)); r != nil && at > r.end {
				a.failf("%s: a group is beyond the end: it goes on at offset %d of %v, which ends at %d", a.what, at, t.partitions[n], r.end)
			}
			if r != nil && r.shared > r.end {
				a.failf("%s: a share group is beyond the end: it goes on at offset %d of %v, which ends at %d", a.what, r.shared, t.partitions[n], r.end)
			}
		}
	}
	for _, c := range h.shared {
		if p, r := c.partition, got.of(c.partition); covered(c.entry) && r != nil && p.topic.deleted.IsZero() && r.shared < min(c.offset, r.end) {
			a.failf("%s: a share group has gone back: it goes on at offset %d of %v, expected at least %d", a.what, r.shared, p, c.offset)
		}
	}
	for _, c := range h.commits {
		if !covered(c.entry) || got.readersMove {
			return
		}
		p := c.partition
		if r, at := got.of(p), got.position(readers, p.topic.name, p.number); r != nil && p.topic.deleted.IsZero() && at < min(c.offset, r.end) {
			a.failf("%s: a committed offset is lost: the group goes on at offset %d of %v, expected at least %d", a.what, at, p, c.offset)
		}
	}
}

// warnings are what a restore has said that it cannot tell: which transactions may lack a part, and
// whether groups are ahead of them or behind them.
type warnings struct {
	partial       func(*transaction) bool
	ahead, behind bool
	// apart, unless it is nil, tells that any of a transaction's parts may disagree, its offsets too.
	apart func(*transaction) bool
	// forgotten, unless it is nil, tells that its group may be behind it.
	forgotten func(*transaction) bool
	// ofCopy: the store lacks what its copier was away for, so a named transaction may be left with its offset alone.
	ofCopy bool
}

var (
	doubtedByNumber = regexp.MustCompile(`^producer (\d+): these of its transactions may lack a part: \[(.*)\]`)
	doubtedByTime   = regexp.MustCompile(`^transactions that ended (?:before|between (\S+) and) (\S+) may lack a part, and their groups' offsets`)
)

// doubts tells whether a restore has named a transaction as one that may lack a part: by its
// producer and number, or by the time at which it ended. Of a span, only the end counts.
func (o *output) doubts(x *transaction) bool {
	const shortly = 5 * time.Minute

	for _, line := range o.lines {
		if m := doubtedByNumber.FindStringSubmatch(line); m != nil && m[1] == fmt.Sprint(x.producer.id) && slices.Contains(strings.Fields(m[2]), fmt.Sprint(x.number)) {
			return true
		}

		if _, to := spanIn(line); !strings.Contains(line, "That does no harm if") && x.endedIn(to.Add(-shortly), to) {
			return true
		}
	}
	return false
}

// doubtsSpan tells whether a transaction has ended anywhere in a span that a restore could not check.
func (o *output) doubtsSpan(x *transaction) bool {
	return slices.ContainsFunc(o.lines, func(line string) bool { return x.endedIn(spanIn(line)) })
}

// spanIn returns the zero time for a span without a beginning, and twice for another line. That excuses nothing.
func spanIn(line string) (from, to time.Time) {
	if m := doubtedByTime.FindStringSubmatch(line); m != nil {
		from, _ = time.Parse(time.RFC3339, m[1])
		to, _ = time.Parse(time.RFC3339, m[2])
	}
	return from, to
}

func (x *transaction) endedIn(from, to time.Time) bool {
	for _, marker := range x.markers {
		if !marker.at.Before(from) && marker.at.Before(to.Add(time.Second)) {
			return true
		}
	}
	return false
}

// doubtsForgotten tells that a restore has warned of the transactions that are too old for their groups to remember, and that x is one.
func (o *output) doubtsForgotten(x *transaction) bool {
	const groupsRemember = 50 * time.Minute

	for _, marker := range x.markers {
		if time.Since(marker.at) > groupsRemember {
			return o.has("no group remembers the offsets")
		}
	}
	return false
}

// whole checks that each transaction is visible everywhere or nowhere, its group's offset included,
// unless the tool has warned.
func (a *audit) whole(h *history, got *cluster, warned warnings) {
	a.t.Helper()
	for _, x := range h.transactions {
		seen, unseen := a.seen[x], a.unseen[x]
		if warned.apart != nil && warned.apart(x) {
			continue
		}
		if seen != nil && unseen != nil {
			if warned.partial(x) {
				continue
			}
			a.failf("%s: half a transaction: %v is visible in %v, and not in %v", a.what, x, seen, unseen)
		}
		if x.producer.slot == 0 || !x.committed || warned.ofCopy && warned.partial(x) {
			continue
		}
		switch at := uint64(got.position(x.producer.group(), inputs, 0)); {
		case seen != nil && at < x.number && !warned.behind && (warned.forgotten == nil || !warned.forgotten(x)):
			a.failf("%s: half a transaction: %v is visible in %v, and its group goes on at %d", a.what, x, seen, at)
		case unseen != nil && at >= x.number && !warned.ahead:
			a.failf("%s: half a transaction: %v is not visible in %v, and its group goes on at %d", a.what, x, unseen, at)
		}
	}
}

// dueAfterRestore tells which committed transactions a restore must bring back: those that are
// complete in the bucket, as are all earlier ones of their producer. Where the producer commits
// offsets, its group may return as it was a while before anything is missing.
func dueAfterRestore(h *history, wants map[*partitionLog]wanted, covered func(entry) bool, at time.Time) func(*transaction) bool {
	const while = time.Hour
	missing := at
	for p, w := range wants {
		for _, e := range p.events {
			if e.kind != startEvent && e.offset >= w.to && e.at.Before(missing) {
				missing = e.at
			}
		}
	}
	due, broken := map[*transaction]bool{}, map[*producer]bool{}
	for _, x := range h.transactions {
		lacks := slices.ContainsFunc(x.partitions, func(p *partitionLog) bool { return !wants[p].has(x.markers[p]) })
		if x.producer.slot != 0 {
			lacks = x.decided && (lacks || x.offsetEnded == nil || !covered(*x.offsetEnded))
		} else {
			lacks = lacks && x.committed
		}
		broken[x.producer] = broken[x.producer] || lacks
		due[x] = !broken[x.producer]
	}
	return func(x *transaction) bool {
		return due[x] && (x.producer.slot == 0 || !broken[x.producer] || h.uptime(x.offsetEnded.at, missing) > while)
	}
}

// checkRunning compares the cluster that runs with its history: nothing at all may be missing.
func (l *life) checkRunning() *cluster {
	l.t.Helper()
	a, got, now := l.newAudit("the running cluster"), l.readRunning(), time.Now()
	a.topics(l.history, got, now.Add(1), func(t *topic) bool { return t.existsAt(now) })
	for _, p := range l.history.partitions() {
		r := got.of(p)
		if r == nil {
			if p.end > 0 && len(l.broker.view.Cluster().Moves) == 0 {
				l.failf("%s: no shard serves %v, and no move is under way", a.what, p)
			}
			continue
		}
		a.partition(p, r, wanted{p.start, p.end, p.start, p.end}, func(*transaction) bool { return true })
		stable := p.end
		for _, e := range slices.Backward(p.events) {
			if e.transaction != nil && e.transaction.markers[p] == nil {
				stable = e.offset
			}
		}
		if r.stable < stable {
			l.failf("%s: a transaction hangs: the last stable offset of %v is %d, expected %d", a.what, p, r.stable, stable)
		}
	}
	a.offsets(l.history, got, everything)
	return got
}
