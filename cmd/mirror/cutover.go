package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata/schema"
	"thermocline/metadata/settings"
	"thermocline/wal/sleep"
)

// cuttingOver has the steps of a cut-over that asks the source.
type cuttingOver struct{ *mirror }

// cutOver mirrors until nobody has used the topics in the source for the time given, and
// opens them to producers. answers is nil unless a person is to say that the clients have stopped.
func (m cuttingOver) cutOver(ctx context.Context, quiet time.Duration, answers io.Reader) error {
	m.assigned = assignments{}

	if err := m.checkFirst(ctx); err != nil {
		return err
	}

	if answers == nil {
		m.say.line("the topics open once nobody has used them for %v: all clients must have stopped by then", quiet)
	} else if err := m.awaitConfirmation(ctx, answers); err != nil {
		return err
	}

	r, err := m.awaitQuiet(ctx, quiet)
	if err != nil {
		return err
	}

	if !r.done() {
		m.say.line("nobody uses the source: opening %s", count(len(r.mirrors), "topic"))
	}
	if err := m.pinInherited(ctx, &r.survey); err != nil {
		return err
	}
	if err := m.renewCopies(ctx, r.groups); err != nil {
		return err
	}
	if err := m.abortAbandoned(ctx, &r.survey); err != nil {
		return err
	}
	return m.release(ctx, names(r.mirrors), names(r.moved))
}

// awaitQuiet returns the round after which the topics may be opened.
func (m cuttingOver) awaitQuiet(ctx context.Context, quiet time.Duration) (*round, error) {
	var before usage
	var since time.Time
	var checked bool

	return m.run(ctx, false, func(r *round) bool {
		reason := r.inUse(before)
		if reason != "" {
			m.say.once("waiting: %s", reason)
		}

		now := r.usage()
		still := r.whole && reason == "" && now.equal(before)
		if !still {
			since, checked = time.Now(), false
		}
		before = now

		// A round that has only just copied a transaction has not seen that it is open.
		if r.done() || !still || time.Since(since) < quiet || slices.ContainsFunc(r.pairs, func(p *pair) bool { return p.grew }) {
			return r.done()
		}

		// Since the first check, groups may have been set back, and topics may have come and gone.
		// That check can take minutes, so one more round must find the source unchanged.
		if !checked {
			if !m.acceptLoss {
				m.checkReaders(ctx, &r.survey, r.groups)
				m.compareLapsed(ctx, &r.survey)
			}
			m.schemas.readAllAgain()
			checked = len(r.first()) == 0
			return false
		}

		m.target.checkTopicRights(ctx, &r.troubles, names(r.mirrors))
		m.checkDefaults(ctx, &r.survey)
		if !m.acceptLoss {
			m.checkLogEnds(ctx, &r.survey)
			m.source.checkPendingCommits(ctx, r)
		}
		return len(r.first()) == 0
	})
}

const transactionOpen = "a transaction is open in %v: if it outlasts its producer's transaction.timeout.ms, see kafka-transactions.sh find-hanging"

// awaitTransactions goes on copying until the transactions that are open now have ended. One that hangs never does.
func (m cuttingOver) awaitTransactions(ctx context.Context) error {
	firstEnds := map[place]int64{}

	_, err := m.run(ctx, false, func(r *round) bool {
		ended := r.whole
		for _, p := range r.pairs {
			_, seen := firstEnds[p.place()]
			if !seen {
				firstEnds[p.place()] = p.to.end
			}

			open := p.stable < firstEnds[p.place()]
			if open && seen {
				m.say.once("clients may still run: "+transactionOpen, p)
			}
			ended = ended && !open
		}
		return ended
	})
	return err
}

// awaitConfirmation goes on copying until a line is entered. A producer that seldom writes looks like one that has stopped.
func (m cuttingOver) awaitConfirmation(ctx context.Context, answers io.Reader) error {
	if err := m.awaitTransactions(ctx); err != nil {
		return err
	}

	entered := awaitLine(ctx, answers, isTerminal(answers))
	m.say.line("all checks have passed: stop the producers and consumers now, and then press Enter")

	if _, err := m.run(ctx, false, func(*round) bool { return len(entered) > 0 }); err != nil {
		return err
	}
	if err := <-entered; err != nil {
		return fmt.Errorf("--ask: expected a line on the standard input, so nothing was cut over: %w", err)
	}
	return nil
}

// checkFirst catches up, and fails if a right is lacking, or if applications would get other records here than in the source.
// Clients may still run meanwhile.
func (m cuttingOver) checkFirst(ctx context.Context) error {
	const attempts = 3 // A comparison fails when a leader changes under it.

	for left := attempts; ; left-- {
		r, err := m.run(ctx, false, func(r *round) bool { return r.whole })
		if err != nil {
			return m.withLackingRights(ctx, err)
		}

		m.checkRights(ctx, r)
		m.checkDefaults(ctx, &r.survey)
		m.nameUncopiedRules(ctx, &r.survey)
		m.schemas.warnOfClosedSubjects(nil, r.rules)
		if !m.acceptLoss {
			m.checkReaders(ctx, &r.survey, r.groups)
		}
		if !m.acceptLoss && len(r.first()) == 0 {
			if err := m.compareKeys(ctx, &r.survey); err != nil {
				return err
			}
		}

		if trouble := r.first(); len(trouble) == 0 || lasts(trouble[0]) || left == 1 {
			return errors.Join(trouble...)
		}
	}
}

// checkReaders notes where a group would get other records here than in the source, although the logs are equal.
func (m *mirror) checkReaders(ctx context.Context, s *survey, groups []group) {
	m.target.checkLeftBehind(ctx, s)
	m.checkMoved(ctx, s)
	m.checkMovedGroups(ctx, s)
	m.nameLeftOutGroups(ctx, s)
	m.checkCleaner(ctx, s)
	s.checkAltered()
	s.checkEpochs()
	s.checkStale(groups)
	s.checkAhead(groups)
	s.checkSetBack(groups)
	m.checkRetention(ctx, s, groups)
}

// compareKeys compares the compacted partitions of a survey, and goes on copying meanwhile.
func (m cuttingOver) compareKeys(ctx context.Context, s *survey) error {
	compacted := slices.DeleteFunc(slices.Clone(s.pairs), func(p *pair) bool { return !p.compacted })
	if len(compacted) == 0 {
		return nil
	}
	m.say.line("comparing the keys of %s: clients may run until that has ended", count(len(compacted), "compacted partition"))

	comparing, stop := context.WithCancel(ctx)
	defer stop()
	compared := make(chan error, 1)
	go func() { compared <- m.compareAll(comparing, s, compacted) }()

	_, err := m.run(ctx, false, func(*round) bool { return len(compared) > 0 })
	stop()
	return cmp.Or(err, <-compared)
}

// usage is how far producers and groups have come in the source.
type usage struct {
	ends    map[place]int64
	offsets map[commit]int64
	// changes are the settings that the round had to copy. Earlier checks have gone by other values.
	changes map[setting]string
}

// setting names one of a topic.
type setting struct{ topic, name string }

func (u usage) equal(other usage) bool {
	return maps.Equal(u.ends, other.ends) && maps.Equal(u.offsets, other.offsets) && maps.Equal(u.changes, other.changes)
}

func (r *round) usage() usage {
	u := usage{map[place]int64{}, map[commit]int64{}, map[setting]string{}}
	for _, t := range r.mirrors {
		changes, _ := t.settingsToCopy()
		for _, c := range changes {
			u.changes[setting{t.name, c.Name}] = *c.Value
		}
	}
	for _, p := range r.pairs {
		u.ends[p.place()] = p.from.end
	}
	for _, g := range r.groups {
		for _, p := range g.positions {
			u.offsets[commit{g.name, p.pair.place()}] = p.from.At
		}
	}
	return u
}

// inUse tells who has used the source since the round before; "" if nobody has.
func (r *round) inUse(before usage) string {
	for _, p := range r.pairs {
		if end, known := before.ends[p.place()]; known && end != p.from.end {
			return fmt.Sprintf("producers still write to %s in the source: stop them", p.from.topic)
		}
		if p.open && !p.grew {
			return fmt.Sprintf(transactionOpen, p)
		}
	}
	for _, g := range r.groups {
		if g.inSource {
			return fmt.Sprintf("group %q has members in the source: stop them, or leave it out (--groups) if it is to stay there", g.name)
		}
		for _, p := range g.positions { // consumers that assign partitions themselves are no members
			if at, known := before.offsets[commit{g.name, p.pair.place()}]; known && at != p.from.At {
				return fmt.Sprintf("group %q still commits in the source: stop its consumers, or leave it out (--groups) if it is to stay there", g.name)
			}
		}
		if g.inTarget && slices.ContainsFunc(g.positions, position.isBehind) {
			return fmt.Sprintf("group %q lacks offsets in the target, and has members there: stop them for a moment", g.name)
		}
	}
	return ""
}

func (c *choice) allTopics() bool { return c.Topics.text == ".*" && c.Exclude.text == "" }

// release makes ordinary topics of mirrors. Those of an earlier cut-over still have their notes if that was stopped.
func (m *mirror) release(ctx context.Context, topics, earlier []string) error {
	var last []string
	for last = range slices.Chunk(topics, namesAtOnce) {
		if err := m.target.open(ctx, last); err != nil {
			return err
		}
	}
	if len(last) > 0 {
		m.awaitRelease(ctx, last)
	}

	if m.schemas != nil {
		if err := m.schemas.release(ctx, m.allTopics()); err != nil {
			return fmt.Errorf("schemas (the same command does the rest): %w", err)
		}
	}
	m.say.line("%s cut over: start producers and consumers with the new bootstrap address", count(len(topics), "topic"))

	m.notes.forgetCopies(ctx, slices.Concat(topics, earlier))
	return nil
}

// open lets producers into some mirrors, in any order.
func (c *cluster) open(ctx context.Context, topics []string) error {
	answers, failure := c.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Op: kadm.DeleteConfig, Name: settings.MirrorOf}}, topics...)

	for _, name := range topics {
		r, err := answers.On(name, nil)
		if err = cmp.Or(failure, err, refused(r.Err, r.ErrMessage)); err != nil {
			return fmt.Errorf("cutting over %s (the same command does the rest): %w", name, err)
		}
	}
	return nil
}

// awaitRelease gives every broker some seconds to hear of the topics that were opened last: a producer
// that one of them refuses does not try again.
func (m *mirror) awaitRelease(ctx context.Context, topics []string) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	mirrors := func(b *kgo.Broker) bool {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, topic := range topics {
			req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: []string{settings.MirrorOf},
			})
		}

		resp, err := req.RequestWith(ctx, b)
		return err == nil && slices.ContainsFunc(resp.Resources, func(r kmsg.DescribeConfigsResponseResource) bool {
			return len(r.Configs) == 1 && r.Configs[0].Source == kmsg.ConfigSourceDynamicTopicConfig
		})
	}
	for slices.ContainsFunc(m.target.raw.DiscoveredBrokers(), mirrors) && sleep.For(ctx, idle) {
	}
}

// abandonSource cuts the chosen mirrors over as they are, without their open transactions.
func (m *mirror) abandonSource(ctx context.Context) error {
	// A user without rights is shown no topics, and would seem to have cut all over.
	if err := m.target.checkAlterRight(ctx); err != nil {
		return fmt.Errorf("the cluster: %w", err)
	}

	all, err := m.target.Metadata(kadm.WithAuthorizedOps(ctx))
	if err != nil {
		return err
	}
	mirrors, err := m.target.mirrorsAmong(ctx, slices.DeleteFunc(all.Topics.Names(), func(name string) bool { return !m.chosen(all.Topics[name]) }))
	if err != nil {
		return m.withLackingRights(ctx, err)
	}
	if err := checkOneSource(mirrors); err != nil {
		return err
	}

	topics := slices.Sorted(maps.Keys(mirrors))
	if len(topics) == 0 {
		m.say.line("warning: the target shows no mirror that is chosen: unless all have been cut over, see --topics, and whether its user may describe them")
	}

	s := &survey{toBrokers: all.Brokers.NodeIDs(), toStopped: stoppedBrokers(all)}
	for _, name := range topics {
		s.mirrors = append(s.mirrors, &topic{name: name, toConfig: mirrors[name]})
	}

	m.target.checkTopicRights(ctx, &s.troubles, topics)
	m.checkDefaults(ctx, s)
	if m.schemas != nil && m.allTopics() && len(topics) > 0 { // The registry has this mode already, and is to get another.
		s.add(m.schemas.setMode(ctx, schema.Import), "schemas")
	}
	if err := errors.Join(s.first()...); err != nil {
		return err
	}

	if err := m.pinInherited(ctx, s); err != nil {
		return err
	}
	m.notes.renewNoted(ctx, all.Topics, topics)

	for _, name := range topics {
		if err := m.abortOpen(ctx, name, mirrors[name]); err != nil {
			return err
		}
	}

	if len(topics) > 0 {
		m.say.line("warning: the group of a job that writes to Kafka can be ahead of its results here, even with transactions. " +
			"Set it back before it runs, or it skips that work: see \"Consumers after a loss\" in docs/recovery.md")
	}
	return m.release(ctx, topics, nil)
}

// checkOneSource keeps the loss of one source from opening the copies of another. A lost one cannot be asked for its id.
func checkOneSource(mirrors map[string]config) error {
	bySource := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(mirrors)) {
		source, _, _ := strings.Cut(mirrors[name].value(settings.MirrorOf), "/")
		bySource[source] = append(bySource[source], name)
	}
	if len(bySource) < 2 {
		return nil
	}

	var lists []string
	for _, source := range slices.Sorted(maps.Keys(bySource)) {
		lists = append(lists, fmt.Sprintf("cluster %q has %.300s", source, strings.Join(bySource[source], ", ")))
	}
	return stuck("the chosen topics mirror several clusters: choose only those of the lost one with --topics. Nothing was opened. " + strings.Join(lists, "; "))
}
