package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/wal/sleep"
)

const (
	// A round copies for shortestRound, or for surveyShare times as long as its
	// survey takes, up to longestRound: large clusters are not asked about everything all the time.
	shortestRound = 2 * time.Second
	longestRound  = 30 * time.Second
	surveyShare   = 10
	// commitTime is how long a following mirror copies groups' offsets before it returns to the records.
	commitTime = 5 * time.Second
	// breath is the pause between rounds that end early.
	breath = 300 * time.Millisecond
	// patience is how long a run that is to end bears trouble while it does not catch up.
	patience = 2 * time.Minute
)

// choice is what is to be mirrored.
type choice struct {
	Topics, Exclude, Groups pattern
	ACLs                    bool
	Quotas                  quotaChoice
}

func (c *choice) named(topic string) bool {
	return c.Topics.matches(topic) && !c.Exclude.matches(topic)
}

func (c *choice) chosen(t kadm.TopicDetail) bool { return !isInternal(t) && c.named(t.Topic) }

// isInternal tells a topic that the brokers write. Kafka does not mark that of its tiered storage.
func isInternal(t kadm.TopicDetail) bool { return t.IsInternal || t.Topic == "__remote_log_metadata" }

// mirror is one run of the command. It belongs to one goroutine, but for the clusters and
// the meter, which lanes use.
type mirror struct {
	choice
	source, target *cluster
	schemas        *schemas // nil without --from-registry
	notes          notes
	say            voice
	meter          meter
	trend          trend
	lapse          lapse
	patience       time.Duration
	commitTime     time.Duration
	// acceptLoss leaves out the checks of what applications would get after a cut-over.
	acceptLoss bool
	// owed is that of the present run. With favorsBacklog, every other round copies nothing else while some of it is left.
	owed                        backlog
	favorsBacklog, backlogsTurn bool
	// assigned is nil except in a cut-over.
	assigned assignments
	// sawTopics tells that the source has shown any to this run.
	sawTopics bool
	// Of the round before: what copies ended with, how long the survey took, and the group that it came to last.
	last      map[place]lastBatch
	overhead  time.Duration
	lastGroup string
	waits     waits
}

// round is a survey, and what was done about it.
type round struct {
	survey
	groups []group
	// grown: partitions were made in the target, which the next round will copy.
	grown bool
	// whole: the target has all that the survey found in the source.
	whole bool
	// catchingUp tells that the round began before the target had all that the run first found.
	catchingUp bool
}

// done tells that every chosen topic has been cut over.
func (r *round) done() bool { return r.whole && len(r.mirrors) == 0 }

// hasFirstBacklog tells that the target has all that the run first found. If producers are faster than the mirror, no round is whole.
func (r *round) hasFirstBacklog() bool {
	// Compaction may have removed values that the run first found. Only the newer ones, beyond those ends, bring their keys.
	mayLackKeys := slices.ContainsFunc(r.pairs, func(p *pair) bool { return p.compacted && p.lag() > 0 })

	return r.whole || !r.catchingUp && !r.grown && !mayLackKeys && len(r.first()) == 0
}

func (s *survey) lag() (sum int64) {
	for _, p := range s.pairs {
		sum += p.lag()
	}
	return sum
}

// noteStalled makes trouble of the copies that are behind after a round that brought nothing.
// The offsets are not covered by a gap: a source that throttles, or waits for its object
// store, answers just as one that has no batch there.
func (s *survey) noteStalled() {
	for _, p := range s.pairs {
		if p.lag() > 0 && !p.grew && !p.postponed { // One that grew was copied by another mirror.
			s.add(fmt.Errorf("the source sends nothing for offsets %d to %d: if compaction has removed them, write one more record to that partition. "+
				"If they are in the remote tier of a Kafka before 3.8, that may be too slow for a fetch",
				p.from.end-p.lag(), p.from.end-1), "%v", p)
		}
	}
}

// round brings the target nearer to the source. With follow it copies what comes meanwhile too.
func (m *mirror) round(ctx context.Context, follow bool) *round {
	r, began := &round{}, time.Now()
	s := &r.survey
	m.say.nextRound(time.Now())
	err := m.look(ctx, s)
	m.recallLast(s.pairs)
	if s.add(err, "nothing can be copied") {
		return r
	}
	if len(s.mirrors) > 0 { // before the records that they guard
		if s.add(m.followACLs(ctx, s), "ACLs") || s.aclRefused {
			m.holdEmptyCopies(s)
		}
		s.add(m.followQuotas(ctx, false), "quotas")
	}
	if m.schemas != nil && len(s.mirrors)+len(s.missing) > 0 { // after the survey: its records need no later schema
		s.add(m.copySchemas(ctx, s, follow), "schemas")
	} else if m.schemas != nil && !m.schemas.importing && len(s.first()) == 0 {
		m.say.once("warning: this run copies no schemas, since every chosen topic has been cut over. If some are missing here, create a topic in the source, and move it with --from-registry")
	}
	for _, dispute := range s.disputes {
		m.say.once("warning: the cut-over will refuse: %v", dispute)
	}
	m.checkHidden(ctx, s)
	r.grown = m.followTopics(ctx, s)
	if len(s.pairs) > 0 {
		if len(m.trend) == 0 {
			m.trend.add(sample{time.Now(), 0, s.lag()})
		}
		copying := time.Now()
		m.copyRecords(ctx, s, copying.Add(min(max(shortestRound, surveyShare*m.overhead), longestRound)), follow)
		copied := time.Since(copying)
		m.followStarts(ctx, s)
		r.groups = m.groups(ctx, s)
		m.overhead = time.Since(began) - copied
		if len(r.groups) > 0 && (!follow || m.target.stillMirrors(ctx, s, names(s.mirrors))) {
			m.followGroups(ctx, s, r.groups, follow)
		}
		m.trend.add(sample{time.Now(), m.meter.written(), s.lag()})
	}
	r.whole = !r.grown && len(s.first()) == 0 && !slices.ContainsFunc(s.pairs, func(p *pair) bool { return p.to.end < p.from.end })
	if r.whole {
		m.lapse.noteWholeRound(began)
	}
	return r
}

func (m *mirror) status(r *round) string {
	line := fmt.Sprintf("%s, %s: %v", count(len(r.mirrors), "topic"), count(len(r.groups), "group"), m.trend)
	if len(r.first()) > 0 {
		line += ", except for what has failed"
	}
	return line
}

// run makes rounds until one is enough. With follow it bears all trouble for as long as
// any topic can be copied; else it ends with trouble that lasts.
func (m *mirror) run(ctx context.Context, follow bool, enough func(*round) bool) (*round, error) {
	well, troubled := time.Now(), false
	m.owed = backlog{}
	for {
		before := m.meter.total()
		r := m.round(ctx, follow)
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		r.catchingUp = m.owed.update(r.pairs)
		if enough(r) {
			return r, nil
		}
		moving := m.meter.total() > before
		if !moving && len(r.first()) == 0 {
			r.noteStalled()
		}
		trouble := r.first()
		switch {
		case len(trouble) > 0 && lasts(trouble[0]) && (!follow || len(r.mirrors) == 0 && !r.grown):
			return nil, errors.Join(trouble...)
		case len(trouble) == 0 || moving && r.catchingUp:
			well = time.Now()
		case !follow && troubled && time.Since(well) > m.patience: // One round can take longer than that.
			return nil, errors.Join(trouble...)
		}
		for _, err := range trouble {
			if troubled || lasts(err) { // a new leader is not worth a word
				m.say.once("%v", err)
			}
		}
		if troubled = len(trouble) > 0; len(r.pairs) > 0 {
			m.say.status(m.status(r))
		}
		if !moving {
			sleep.For(ctx, breath)
		}
	}
}

const allMoved = "every chosen topic has been cut over: there is nothing left to mirror"

// follow mirrors until the cut-over, or until ctx ends.
func (m *mirror) follow(ctx context.Context) error {
	_, err := m.run(ctx, true, (*round).done)
	switch {
	case err == nil:
		m.say.line(allMoved)
	case ctx.Err() != nil:
		m.say.line("stopped: the same command resumes from here")
		return nil
	}
	return err
}

// catchUp mirrors what the source has now.
func (m *mirror) catchUp(ctx context.Context) error {
	m.favorsBacklog = true
	r, err := m.run(ctx, false, (*round).hasFirstBacklog)
	switch {
	case err != nil:
	case r.done():
		m.say.line(allMoved)
	default:
		m.say.line("%s", m.status(r))
	}
	return err
}
