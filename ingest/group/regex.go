package group

import (
	"errors"
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
)

// expression is a regular expression that members subscribe by (KIP-848). Its
// syntax is RE2's, as in Kafka, and it must match the whole of a topic's name.
//
// It is matched with all names once, and then with new ones only: names are the
// matches among those of seen. What one call may match is bounded (matchSteps),
// so that no expression holds up the other groups of the slot; the rest follows
// by a timer, and until then names are as they were. Of one that has not seen all
// names once nobody knows what it matches: it takes nothing from anybody.
//
// With an authorizer it matches only what one of its members may see, as in Kafka. That is not
// stored: after a load it waits for the first of them to be heard.
type expression struct {
	text          string
	compiled      *regexp.Regexp // nil: it takes too much, and matches nothing
	steps         int            // that matching one byte may take
	names         []string       // sorted
	seen          *catalog       // nil: none yet
	under         *matching      // under way
	subscriptions int
	sight         Sight
}

// catalog is the names of all topics, sorted. It never changes.
type catalog struct{ names []string }

// matching is the way from one catalog to the next.
type matching struct {
	of    *catalog
	left  []string // not matched yet
	found []string
}

const (
	// regexMax bounds the length of an expression in bytes, regexSteps its program.
	regexMax   = 4096
	regexSteps = 10_000
	// regexRescan is the least time in ms between two looks at changed topics
	// for a group's expressions: a burst of new topics costs a group one, not one
	// each. Kafka waits 10 s.
	regexRescan = 1000
	// matchSteps bounds what one call matches, over all groups: some 100 ms at
	// worst. matchPause in ms is what then comes first.
	matchSteps = 4_000_000
	matchPause = 10
)

var errCostly = errors.New("it takes too much work to match")

// CompileRegex compiles a client's expression for whole names, or tells what is wrong with it.
// steps is about the length of its program.
func CompileRegex(text string) (re *regexp.Regexp, steps int, err error) {
	parsed, err := syntax.Parse(text, syntax.Perl)
	if err != nil {
		return nil, 0, err // tells of the expression as it was given
	}
	if steps = programSize(parsed); steps > regexSteps {
		return nil, steps, errCostly
	}
	re, err = regexp.Compile(`\A(?:` + text + `)\z`)
	return re, steps, err
}

// programSize bounds the length of the program that an expression becomes,
// without making it: {1000} repeats what it stands behind a thousand times.
func programSize(re *syntax.Regexp) int {
	n := 1 + len(re.Rune)
	for _, sub := range re.Sub {
		n = min(n+programSize(sub), regexSteps+1)
	}
	if re.Op == syntax.OpRepeat {
		n *= max(re.Min, re.Max, 1)
	}
	return min(n, regexSteps+1)
}

// express finds or makes an expression. One that is new matches nothing until match.
func (g *consumerGroup) express(text string) *expression {
	e := g.expressions[text]
	if e == nil {
		compiled, steps, err := CompileRegex(text)
		if err != nil && !errors.Is(err, errCostly) {
			panic("group: an expression that was not checked: " + err.Error())
		}
		e = &expression{text: text, compiled: compiled, steps: steps}
		g.expressions[text] = e
	}
	return e
}

// has tells whether the expression matches a topic, or may.
func (e *expression) has(topic string) bool {
	_, ok := slices.BinarySearch(e.names, topic)
	return ok || e.seen == nil
}

// hasSeen tells whether the expression has been matched with a topic.
func (e *expression) hasSeen(topic string) bool {
	if e.seen == nil {
		return false
	}
	_, ok := slices.BinarySearch(e.seen.names, topic)
	return ok
}

// isOpen: of one of the group's expressions nobody knows yet what it matches.
func (g *consumerGroup) isOpen() bool {
	for _, e := range g.expressions {
		if e.seen == nil {
			return true
		}
	}
	return false
}

// matcher matches the expressions of all groups with the names of all topics.
type matcher struct {
	names *catalog // nil: not asked for since the topics changed
	spent int      // steps in the call under way
	most  int      // that one call may take: matchSteps

	// added and fewer are how to is other than from: most expressions have
	// seen the same names.
	from, to *catalog
	added    []string
	fewer    bool
}

// catalog lists the names of all topics.
func (m *matcher) catalog(t Topics) *catalog {
	if m.names == nil {
		m.names = &catalog{slices.Clone(t.Names())}
		slices.Sort(m.names.names)
	}
	return m.names
}

// compare makes added and fewer.
func (m *matcher) compare(from, to *catalog) {
	if m.from == from && m.to == to {
		return
	}
	m.from, m.to, m.added = from, to, nil
	old := from.names
	kept := 0
	for _, n := range to.names {
		for len(old) > 0 && old[0] < n {
			old = old[1:]
		}
		if len(old) > 0 && old[0] == n {
			kept++
			continue
		}
		m.added = append(m.added, n)
	}
	m.fewer = kept < len(from.names)
}

// match brings an expression to the names of all topics, as far as it may in
// this call; done: all the way.
func (m *matcher) match(e *expression, all *catalog) (done bool) {
	if e.compiled == nil {
		e.seen, e.under = all, nil
		return true
	}
	for e.under != nil || e.seen != all {
		if e.under == nil {
			e.under = m.begin(e, all)
		}
		u := e.under
		for len(u.left) > 0 {
			if m.spent >= m.most {
				return false
			}
			n := u.left[0]
			u.left = u.left[1:]
			m.spent += e.steps * (len(n) + 1)
			if e.compiled.MatchString(n) && (e.sight.Sees == nil || e.sight.Sees(n)) {
				u.found = append(u.found, n)
			}
		}
		slices.Sort(u.found)
		e.names, e.seen, e.under = u.found, u.of, nil
	}
	return true
}

func (m *matcher) begin(e *expression, all *catalog) *matching {
	if e.seen == nil {
		return &matching{of: all, left: all.names}
	}
	m.compare(e.seen, all)
	found := slices.Clone(e.names)
	if m.fewer {
		found = slices.DeleteFunc(found, func(n string) bool {
			_, ok := slices.BinarySearch(all.names, n)
			return !ok
		})
	}
	return &matching{of: all, left: m.added, found: found}
}

// match brings a group's expressions to the names of all topics: those that
// have seen none yet, or all. What is left when the call has done its share
// follows by itself.
func (c *targets) match(now int64, g *groupState, cg *consumerGroup, all bool) {
	if len(cg.expressions) == 0 {
		return
	}
	names, done, worked := c.matcher.catalog(c.topics.Topics), true, false
	for _, text := range slices.Sorted(maps.Keys(cg.expressions)) {
		e := cg.expressions[text]
		if c.o.Authorizes && e.sight.Sees == nil {
			continue
		}
		if done && (e.seen != names || e.under != nil) && (all || e.seen == nil) {
			done, worked = c.matcher.match(e, names), true
		}
	}
	if worked {
		for _, s := range cg.subs {
			s.resolved = s.resolved && s.regex == nil
		}
	}
	if all {
		cg.scannedAt = now
	}
	if !done {
		c.matchLater(now+matchPause, g.name)
	}
}

// matchLater matches a group's expressions at a time.
func (c *targets) matchLater(at int64, name string) {
	c.timer(timerKey{timerConsumerMisc, name, "regex"}, at, func(now int64) {
		if g := c.group(name); g != nil && g.consumer != nil {
			c.match(now, g, g.consumer, true)
			c.topicsMoved(now, g)
		}
	})
}

// see lets a member's expression look with his eyes, if it has none, if ACLs have changed, or
// if he has just subscribed and is somebody else. True: all names are to be matched again.
func (m *matcher) see(e *expression, t Topics, sight Sight, subscribed bool) bool {
	if e == nil || sight.Sees == nil {
		return false
	}
	again := e.sight.Sees == nil || sight.Version > e.sight.Version && e.under == nil || subscribed && sight.Of != e.sight.Of
	if again {
		all := m.catalog(t)
		e.sight, e.under = sight, &matching{of: all, left: all.names}
	}
	return again
}
