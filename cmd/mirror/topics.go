package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata"
	"thermocline/metadata/settings"
)

// epochRoom is how often a partition of the source may change its leader while it is
// mirrored: the target's own epochs begin that far above.
const epochRoom = 100_000

// config is what is in force for a topic, by name.
type config map[string]kadm.Config

func configOf(all kadm.ResourceConfigs, topic string) (config, error) {
	r, err := all.On(topic, nil)
	c := config{}
	for _, one := range r.Configs {
		c[one.Key] = one
	}
	return c, cmp.Or(err, refused(r.Err, r.ErrMessage))
}

func (c config) value(name string) string {
	one := c[name]
	return one.MaybeValue()
}

// own tells whether the topic itself sets a value.
func (c config) own(name string) bool { return c[name].Source == kmsg.ConfigSourceDynamicTopicConfig }

func (c config) compacts() bool { return strings.Contains(c.value("cleanup.policy"), "compact") }

// isThermoclines tells that a Thermocline has described the topic.
func (c config) isThermoclines() bool {
	_, known := c[settings.MirrorOf]
	return known
}

// lastCopiedEpoch is the highest leader epoch that a batch from the source can have.
func (c config) lastCopiedEpoch() int32 {
	return metadata.FirstEpochBase(map[string]string{settings.EpochBase: c.value(settings.EpochBase)}) - 1
}

// oldTimestampLimit is the setting that timestampLimits have replaced. Kafka 4 has dropped it.
const oldTimestampLimit = "message.timestamp.difference.max.ms"

var timestampLimits = []string{"message.timestamp.before.max.ms", "message.timestamp.after.max.ms"}

// translate writes the source's settings as the target does.
func (c config) translate() {
	// Any negative retention keeps everything. Older Kafkas take any for retention.ms too, and a segment.ms of 0.
	for name, one := range c {
		if isRetention(name) && strings.HasPrefix(one.MaybeValue(), "-") {
			one.Value = kadm.StringPtr("-1")
		} else if name == "segment.ms" && one.MaybeValue() == "0" {
			one.Value = kadm.StringPtr("1")
		}
		c[name] = one
	}

	// Before Kafka 3.6, one setting limits timestamps in both directions. Until 4.0 it still holds for a direction
	// that has no limit of its own. A Thermocline only stores it.
	both, isOld := c[oldTimestampLimit]
	if c.isThermoclines() || !isOld {
		return
	}

	unlimited := strconv.FormatInt(math.MaxInt64, 10)
	for _, name := range timestampLimits {
		if _, known := c[name]; !known || c.value(name) == unlimited && both.MaybeValue() != unlimited {
			c[name] = both
		}
	}
}

// refuses tells the values that older brokers refuse, together with all else in the request.
// Those before 0.2.0 describe no thermocline.table.
func (c config) refuses(name, value string) bool {
	if _, known := c[name]; name == settings.ReplayMaxDrift {
		return !known
	}
	if _, newer := c["thermocline.table"]; newer {
		return false
	}
	switch name {
	case "local.retention.bytes", "local.retention.ms":
		return value != "-2" && value != "0"
	case "remote.log.copy.disable", "unclean.leader.election.enable":
		return !strings.EqualFold(value, "false")
	}
	return name == "internal.segment.bytes"
}

// settingsToCopy returns what is to be set in the target, and the topic's own settings
// that have no place there. What a topic inherits from the source's brokers counts as well:
// records that are kept for ever there must not go after a week here.
func (t *topic) settingsToCopy() (changes []kadm.AlterConfig, leftOut []string) {
	for _, name := range slices.Sorted(maps.Keys(t.fromConfig)) {
		value, own := t.fromConfig[name].Value, t.fromConfig.own(name)
		row, known := settings.OfTopics.Lookup(name)
		switch {
		case value == nil || strings.HasPrefix(name, "thermocline.") && name != settings.ReplayMaxDrift:
		case !known || aboutReplicas(name) || t.toConfig.refuses(name, *value) || settings.CheckTopic(map[string]string{name: *value}, settings.Limits{}) != nil:
			if own {
				leftOut = append(leftOut, name+"="+*value)
			}
		case own && !t.toConfig.own(name), *value != t.toConfig.value(name) && (own || row.Handling == settings.Honoured):
			if !t.isUncertain(name) {
				changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: value})
			}
		}
	}
	return changes, leftOut
}

// aboutReplicas tells the settings that mean something only with the source's brokers.
func aboutReplicas(name string) bool { return strings.HasSuffix(name, ".replicas") }

// followTopics gives the target the source's topics, partitions and settings, and tells
// whether there are partitions now that the survey has not.
func (m *mirror) followTopics(ctx context.Context, s *survey) (grown bool) {
	for _, t := range s.missing {
		if !s.add(m.create(ctx, t), "creating %s in the target", t.name) {
			m.say.once("mirroring %s", t.name)
			grown = true
		}
	}
	for _, t := range s.mirrors {
		if n := len(t.from.Partitions); n > len(t.to.Partitions) {
			r, err := m.target.UpdatePartitions(ctx, n, t.name)
			if err = cmp.Or(err, r.Error()); errors.Is(err, kerr.InvalidPartitions) {
				err = errors.New(r[t.name].ErrMessage) // it passes if the survey was behind
			}
			grown = !s.add(err, "adding partitions to %s", t.name) || grown
		}
		changes, leftOut := t.settingsToCopy()
		if len(leftOut) > 0 {
			m.say.once("%s: not copied, since it does not apply here: %s", t.name, strings.Join(leftOut, ", "))
		}
		if len(changes) > 0 {
			s.add(m.alter(ctx, changes, t.name), "settings of %s in the target", t.name)
		}
	}
	return grown
}

// create makes a mirror. Its settings follow in the next round, when the target has told
// what is in force there; none of them acts on a mirror.
func (m *mirror) create(ctx context.Context, t *topic) error {
	var epoch int32
	for _, p := range t.from.Partitions {
		// The epoch base cannot be changed later, and a restored source begins far above 0.
		if p.Leader < 0 && p.LeaderEpoch < 0 {
			return fmt.Errorf("its partition %d has no leader in the source", p.Partition)
		}
		epoch = max(epoch, p.LeaderEpoch)
	}

	base := strconv.Itoa(int(epoch) + epochRoom)
	r, err := m.target.CreateTopic(ctx, int32(len(t.from.Partitions)), -1, map[string]*string{settings.MirrorOf: &t.origin, settings.EpochBase: &base}, t.name)
	if errors.Is(err, kerr.TopicAlreadyExists) {
		return m.target.checkDescribeRight(ctx, t.name) // the next survey tells whose it is
	}
	return refused(err, r.ErrMessage)
}

func (m *mirror) alter(ctx context.Context, changes []kadm.AlterConfig, topics ...string) error {
	all, err := m.target.AlterTopicConfigs(ctx, changes, topics...)
	for _, topic := range topics {
		r, unanswered := all.On(topic, nil)
		err = cmp.Or(err, unanswered, refused(r.Err, r.ErrMessage))
	}
	return err
}

// followStarts deletes in the target what the source has deleted.
func (m *mirror) followStarts(ctx context.Context, s *survey) {
	var starts kadm.Offsets
	for _, p := range s.pairs {
		if start := min(p.from.start, p.to.end); start > p.to.start {
			starts.AddOffset(p.to.topic, p.to.partition, start, -1)
		}
	}
	if len(starts) > 0 {
		r, err := m.target.DeleteRecords(ctx, starts)
		s.add(cmp.Or(err, r.Error()), "moving log starts in the target")
	}
}

// checkAltered notes the mirrors that somebody has trimmed or given more partitions in the target.
func (s *survey) checkAltered() {
	for _, t := range s.mirrors {
		if len(t.to.Partitions) > len(t.from.Partitions) {
			s.add(stuck("it has more partitions in the target, so keys would go to other ones: "+startAnew), "topic %s", t.name)
		}
	}

	for _, p := range s.pairs {
		if p.to.start > p.from.start {
			s.add(stuck(fmt.Sprintf("starts at offset %d in the source, at %d in the target: %s", p.from.start, p.to.start, startAnew)), "%v", p)
		}
	}
}

// stillMirrors tells that none of the topics has been cut over since the survey. A cut-over deletes the notes of copied offsets.
func (c *cluster) stillMirrors(ctx context.Context, s *survey, topics []string) bool {
	mirrors, err := c.mirrorsAmong(ctx, topics)
	return !s.add(err, "the target's topics") && len(mirrors) == len(topics)
}

// checkLeftBehind notes the mirrors in the target whose topics the source has deleted. No cut-over would open them,
// and their consumers would get records that are gone there.
func (c *cluster) checkLeftBehind(ctx context.Context, s *survey) {
	left, err := c.leftBehind(ctx, s.sourceID, s.onlyInTarget)
	s.add(err, "the topics that only the target has (--exclude leaves them out)")

	for _, name := range left {
		s.add(errLeftBehind, "topic %s", name)
	}
}

var errLeftBehind = stuck("it is gone in the source, or hidden from its user: delete it in the target too, or leave it out (--exclude)")

// leftBehind names those of the target's topics that are mirrors of a source.
func (c *cluster) leftBehind(ctx context.Context, sourceID string, topics []string) ([]string, error) {
	mirrors, err := c.mirrorsAmong(ctx, topics)

	isOther := func(name string) bool {
		return !strings.HasPrefix(mirrors[name].value(settings.MirrorOf), sourceID+"/")
	}
	return slices.DeleteFunc(slices.Clone(topics), isOther), err
}

// checkHidden notes the mirrors whose topics the source's user may no longer describe. Their copies stand still.
// A deleted topic has nothing more to copy, and holds up only the cut-over.
func (m *mirror) checkHidden(ctx context.Context, s *survey) {
	left, err := m.target.leftBehind(ctx, s.sourceID, s.readableOnlyInTarget)
	s.add(err, "the topics that only the target has")

	for some := range slices.Chunk(left, namesAtOnce) {
		hidesAny, err := m.source.hides(ctx, some...)
		if s.add(err, "the source's topics") {
			return
		}

		for _, name := range some {
			hidden := false
			if hidesAny { // The refusal names no topic.
				hidden, err = m.source.hides(ctx, name)
			}

			switch {
			case s.add(err, "topic %s in the source", name):
			case hidden:
				s.add(stuck("it is gone in the source, or hidden from its user: grant that user DESCRIBE and READ on it, or leave it out (--exclude)"), "topic %s", name)
			default:
				m.say.once("warning: the cut-over will refuse: topic %s: %v", name, errLeftBehind)
			}
		}
	}
}

// mirrorsAmong returns the settings of those topics of the target that are mirrors.
func (c *cluster) mirrorsAmong(ctx context.Context, topics []string) (map[string]config, error) {
	mirrors := map[string]config{}
	for some := range slices.Chunk(topics, namesAtOnce) {
		configs, err := c.topicConfigs(ctx, some)
		if err != nil {
			return nil, err
		}

		for _, name := range some {
			found, err := configOf(configs, name)
			if err != nil {
				return nil, fmt.Errorf("settings of %s: %w", name, err)
			}
			if found.value(settings.MirrorOf) != "" {
				mirrors[name] = found
			}
		}
	}
	return mirrors, nil
}
