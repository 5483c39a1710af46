package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// survey is one look at both clusters.
type survey struct {
	troubles
	// missing are chosen topics that the target lacks, mirrors those that it has as mirrors.
	missing, mirrors []*topic
	// moved are those that have been cut over.
	moved []*topic
	pairs []*pair // of the mirrors, by topic and number
	// leftOut are those that both clusters have, and that are not chosen. Their settings have not been read.
	leftOut []*topic
	// onlyInTarget are the names of chosen topics that the source does not show.
	onlyInTarget []string
	// readableOnlyInTarget are those of them whose settings the target's user may read, as it must those of its mirrors.
	readableOnlyInTarget []string
	// inTarget are the names of all the target's topics, also of those that are not chosen.
	inTarget []string
	// sourceID names the source's cluster.
	sourceID string
	// toFlags lead a printed command to the target.
	toFlags string
	// fromCoordinators and toCoordinators count the partitions of __consumer_offsets that each cluster shows.
	fromCoordinators, toCoordinators int
	// fromBrokers and toBrokers are those that each cluster lists as alive.
	fromBrokers, toBrokers []int32
	// toStopped are the target's brokers that have replicas, and are down.
	toStopped []int32
	// disputes name the settings on which the source's brokers disagree. They hold up a cut-over, and not the copying.
	disputes []error
	// aclRefused tells that the target has failed to create one of the source's ACLs.
	aclRefused bool
	// rules are the ACLs that the target has, or has been given in this round.
	rules map[rule]bool
}

// topic is a topic of the source, and what the target has of it.
type topic struct {
	name string
	// origin names it among all topics of all clusters: the value of settings.MirrorOf.
	origin               string
	from, to             kadm.TopicDetail
	fromConfig, toConfig config
	// disputed are the settings that are not copied, since it inherits different values from the source's brokers.
	disputed []string
}

// pair is a partition in both clusters. to.end rises while it is copied.
type pair struct {
	from, to  log
	compacted bool
	// retentionBytes and retentionMillis are what limits it after the cut-over, or noLimit.
	retentionBytes, retentionMillis int64
	// tombstoneMillis is for how long the source keeps a tombstone, at least.
	tombstoneMillis int64
	// lastCopiedEpoch is the highest leader epoch that the copy takes.
	lastCopiedEpoch int32
	// open: a transaction was open at the end of the copy when it was surveyed.
	open bool
	// abandoned: the copy has a transaction without a marker, which a restore of the source has aborted.
	abandoned bool
	// stable is where the first such transaction began, or where the copy ended.
	stable int64
	// stableInSource is the source's last stable offset, which is asked for after all else.
	stableInSource int64
	// postponed: it is left alone in this round, since others have yet to copy what the run first found.
	postponed bool
	// grew: something has been copied since.
	grew bool
	// copiedBytes is how much.
	copiedBytes int
	last        lastBatch
}

// String names the partition.
func (p *pair) String() string { return fmt.Sprintf("%s/%d", p.from.topic, p.from.partition) }

// lag is how many offsets are still to be copied.
func (p *pair) lag() int64 { return max(p.from.end-max(p.to.end, p.from.start), 0) }

// look surveys both clusters, and changes nothing. Its error concerns all topics.
func (m *mirror) look(ctx context.Context, s *survey) error {
	fresh := kadm.WithAuthorizedOps(ctx) // passes by the client's cache, which may leave topics out
	from, err := m.source.Metadata(fresh)
	if err != nil {
		return fmt.Errorf("the source's topics: %w", err)
	}
	to, err := m.target.Metadata(fresh)
	if err != nil {
		return fmt.Errorf("the target's topics: %w", err)
	}
	if from.Cluster == to.Cluster {
		return stuck("source and target are the same cluster: name the target with --bootstrap-server")
	}

	// With ZooKeeper, a broker that starts serves clients before the controller has told it of any broker or topic.
	if len(from.Topics) == 0 && (len(from.Brokers) == 0 || m.sawTopics) {
		return errors.New("the source shows no topics, as when one of its brokers has just started")
	}
	m.sawTopics = len(from.Topics) > 0

	if !m.acceptLoss {
		s.checkCoordinators(from.Topics)
	}

	s.sourceID, s.toFlags = from.Cluster, m.target.flags
	s.fromBrokers, s.toBrokers = from.Brokers.NodeIDs(), to.Brokers.NodeIDs()
	s.toStopped = stoppedBrokers(to)
	s.fromCoordinators = len(from.Topics[metadata.OffsetsTopic].Partitions)
	s.toCoordinators = len(to.Topics[metadata.OffsetsTopic].Partitions)

	s.inTarget = to.Topics.Names()
	for _, d := range to.Topics.Sorted() {
		if _, inSource := from.Topics[d.Topic]; m.chosen(d) && !inSource {
			s.onlyInTarget = append(s.onlyInTarget, d.Topic)
			if slices.Contains(d.AuthorizedOperations, kadm.OpDescribeConfigs) {
				s.readableOnlyInTarget = append(s.readableOnlyInTarget, d.Topic)
			}
		}
	}

	var present []*topic
	for _, d := range from.Topics.Sorted() {
		t := &topic{name: d.Topic, origin: from.Cluster + "/" + d.ID.String(), from: d, to: to.Topics[d.Topic]}
		if !m.named(t.name) && !isInternal(d) && t.to.Topic != "" {
			s.leftOut = append(s.leftOut, t)
		}
		if !m.chosen(d) || s.add(d.Err, "topic %s in the source", d.Topic) {
			continue
		}
		if t.to.Topic == "" {
			s.missing = append(s.missing, t)
		} else {
			present = append(present, t)
		}
	}
	for some := range slices.Chunk(present, namesAtOnce) {
		if err := m.sort(ctx, s, some); err != nil {
			return err
		}
	}
	m.source.settleDefaults(ctx, s)
	for some := range slices.Chunk(s.mirrors, namesAtOnce) {
		m.measure(ctx, s, some)
	}
	if len(present)+len(s.missing) == 0 {
		return stuck("the source shows no topic that is chosen: see --topics, and whether its user may describe them")
	}
	return nil
}

// namesAtOnce bounds the topics, groups or ACLs of one request.
const namesAtOnce = 200

func names(topics []*topic) []string {
	list := make([]string, len(topics))
	for i, t := range topics {
		list[i] = t.name
	}
	return list
}

// sort finds out what the target's topics of the same names are.
func (m *mirror) sort(ctx context.Context, s *survey, topics []*topic) error {
	from, err := m.source.topicConfigs(ctx, names(topics))
	if err != nil {
		return fmt.Errorf("settings in the source: %w", err)
	}
	to, err := m.target.topicConfigs(ctx, names(topics))
	if err != nil {
		return fmt.Errorf("settings in the target: %w", err)
	}
	for _, t := range topics {
		var fromErr, toErr error
		t.fromConfig, fromErr = configOf(from, t.name)
		t.fromConfig.translate()
		t.toConfig, toErr = configOf(to, t.name)
		switch origin := t.toConfig.value(settings.MirrorOf); {
		case s.add(cmp.Or(fromErr, toErr), "settings of %s", t.name):
		case origin == t.origin:
			s.mirrors = append(s.mirrors, t)
		case origin != "":
			s.add(stuck("the target mirrors another one of that name, since deleted or of another cluster: "+startAnew), "topic %s", t.name)
		case t.toConfig.own(settings.EpochBase):
			s.moved = append(s.moved, t)
		default:
			s.add(stuck("the target has a topic of that name that is not a mirror: delete it there, or leave it out (--exclude)"), "topic %s", t.name)
		}
	}
	return nil
}

// measure finds where the partitions of mirrors begin and end. The target comes first: so
// it is never found ahead of the source because another mirror is at work.
func (m *mirror) measure(ctx context.Context, s *survey, topics []*topic) {
	listings := [...]func(context.Context, ...string) (kadm.ListedOffsets, error){
		m.target.ListStartOffsets, m.target.ListEndOffsets, m.target.ListCommittedOffsets,
		m.source.ListStartOffsets, m.source.ListEndOffsets, m.source.ListCommittedOffsets,
	}
	var lists [len(listings)]kadm.ListedOffsets
	var failed [len(listings)]error
	for i, list := range listings {
		lists[i], failed[i] = list(ctx, names(topics)...) // with an error, some brokers may have answered
	}
	for _, t := range topics {
		for n := range int32(min(len(t.from.Partitions), len(t.to.Partitions))) {
			p := &pair{from: logOf(&t.from, n), to: copyOf(&t.to, n), compacted: t.fromConfig.compacts()}
			p.retentionBytes = t.fromConfig.limit("retention.bytes")
			p.retentionMillis = t.fromConfig.limit("retention.ms")
			p.tombstoneMillis = t.fromConfig.tombstoneMillis()
			p.lastCopiedEpoch = t.toConfig.lastCopiedEpoch()

			var err error
			for i, into := range []*int64{&p.to.start, &p.to.end, &p.stable, &p.from.start, &p.from.end, &p.stableInSource} {
				listed, ok := lists[i].Lookup(t.name, n)
				if !ok {
					listed.Err = cmp.Or(failed[i], errUnanswered)
				}
				*into, err = listed.Offset, cmp.Or(err, listed.Err)
			}
			if s.add(err, "%v", p) || s.add(p.check(ctx, m.target), "%v", p) || s.add(p.findOpen(ctx, m.target), "%v", p) {
				continue
			}
			s.pairs = append(s.pairs, p)
		}
	}
}

func logOf(t *kadm.TopicDetail, n int32) log {
	return log{topic: t.Topic, id: t.ID, partition: n, leader: t.Partitions[n].Leader, epoch: t.Partitions[n].LeaderEpoch}
}

func copyOf(t *kadm.TopicDetail, n int32) log {
	l := logOf(t, n)
	l.isCopy = true
	return l
}

// check tells why a copy cannot go on from where it ends.
func (p *pair) check(ctx context.Context, target *cluster) error {
	switch {
	case p.from.leader < 0 || p.to.leader < 0:
		return errors.New("it has no leader")
	case p.to.end > p.from.end:
		if _, err := target.readLast(ctx, p); errors.Is(err, errCutOverStopped) { // An empty copy has no last batch.
			return err
		}
		return errDiverged
	}
	return nil
}

// checkEpoch fails for a leader epoch of the source that the copy has no room for.
func (p *pair) checkEpoch(epoch int32) error {
	if epoch <= p.lastCopiedEpoch {
		return nil
	}
	return stuck(fmt.Sprintf("expected a leader epoch up to %d, found %d, as when the source was restored or recovered since the copy began: %s",
		p.lastCopiedEpoch, epoch, startAnew))
}

// checkEpochs notes the copies from before a restore of the source. That may have aborted transactions which they show.
func (s *survey) checkEpochs() {
	for _, p := range s.pairs {
		if p.to.start < p.to.end {
			s.add(p.checkEpoch(p.from.epoch), "%v", p)
		}
	}
}
