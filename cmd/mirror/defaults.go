package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata/settings"
)

// Each broker describes a topic with its own defaults, even if it has no replica of it, and a survey asks any one.
// If they differ, a copy may get a retention that has never held for the topic.

// settleDefaults asks all brokers of the source for what the mirrors inherit. Each survey does, since a broker may
// come back at any time, and any round may be the last before the source is lost.
func (c *cluster) settleDefaults(ctx context.Context, s *survey) {
	picked := inheritors(s.mirrors, func(t *topic) config { return t.fromConfig })
	disputes, byOldLimit := c.compareDefaults(ctx, &s.troubles, "the source", s.fromBrokers, picked)

	for _, d := range disputes {
		s.disputes = append(s.disputes, d.err)
		for _, t := range s.mirrors {
			t.settle(d)
		}
	}

	if len(byOldLimit) == 2 {
		c.compareOldLimits(ctx, s, byOldLimit[true], byOldLimit[false])
	}
}

// dispute is a setting for which the brokers of one cluster have different defaults.
type dispute struct {
	name   string
	values []string
	// err names two of the brokers, and the remedy.
	err error
}

// settle gives a mirror the longest of several retentions, so that a forced cut-over deletes nothing that a broker keeps.
// No value of another setting is safer than the rest, so none is copied.
func (t *topic) settle(d dispute) {
	if t.fromConfig.own(d.name) {
		return
	}
	if !isRetention(d.name) {
		t.disputed = append(t.disputed, d.name)
		return
	}

	longest := slices.MaxFunc(d.values, func(a, b string) int { return cmp.Compare(howMuchIsKept(a), howMuchIsKept(b)) })
	t.fromConfig[d.name] = kadm.Config{Key: d.name, Value: &longest, Source: t.fromConfig[d.name].Source}
}

func isRetention(name string) bool { return name == "retention.ms" || name == "retention.bytes" }

// howMuchIsKept orders retentions. As an unsigned number, the -1 that keeps everything is the highest.
func howMuchIsKept(retention string) uint64 {
	n, _ := strconv.ParseInt(retention, 10, 64)
	return uint64(n)
}

// isUncertain tells that the source's value of a setting may not be the one that holds for the topic's records.
// Those of a partition without a leader are on brokers that cannot be asked, and may be kept for longer there.
func (t *topic) isUncertain(name string) bool {
	if t.fromConfig.own(name) {
		return false
	}

	shortens := isRetention(name) && howMuchIsKept(t.fromConfig.value(name)) < howMuchIsKept(t.toConfig.value(name))
	leaderless := func(p kadm.PartitionDetail) bool { return p.Leader < 0 }
	return slices.Contains(t.disputed, name) || shortens && slices.ContainsFunc(t.from.Partitions.Sorted(), leaderless)
}

// keepingSettings decide which of a topic's records are kept.
var keepingSettings = []string{"cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms"}

// checkKeepingSettings notes those whose value in the source is invalid here. A default would take its place, and may keep less.
func (s *survey) checkKeepingSettings() {
	for _, t := range s.mirrors {
		for _, name := range keepingSettings {
			value := t.fromConfig[name].Value
			if value == nil {
				continue
			}

			if err := settings.CheckTopic(map[string]string{name: *value}, settings.Limits{}); err != nil {
				s.add(stuck(fmt.Sprintf("%v. Set that in the source, since a default may keep fewer records here", err)), "settings of %s", t.name)
			}
		}
	}
}

// checkDefaults notes the settings for which a mirror's value depends on the broker that is asked, or
// cannot be the source's. No flag leaves it out.
func (m *mirror) checkDefaults(ctx context.Context, s *survey) {
	s.checkKeepingSettings()
	s.addAll(s.disputes...)

	picked := inheritors(s.mirrors, func(t *topic) config { return t.toConfig })
	disputes, _ := m.target.compareDefaults(ctx, &s.troubles, "the target", s.toBrokers, picked)
	for _, d := range disputes {
		s.addAll(d.err)
	}
}

// stoppedBrokers lists those that have replicas, and are not alive.
func stoppedBrokers(cluster kadm.Metadata) []int32 {
	stopped := map[int32]bool{}
	cluster.Topics.EachPartition(func(p kadm.PartitionDetail) {
		for _, broker := range p.Replicas {
			stopped[broker] = true
		}
	})

	for _, alive := range cluster.Brokers {
		delete(stopped, alive.NodeID)
	}
	return slices.Sorted(maps.Keys(stopped))
}

// pinInherited gives mirrors the values that they inherit as their own, if a broker of the target could not be asked for
// its defaults. It may come back with a shorter retention. A refusal would stop a move for any broker that is down.
func (m *mirror) pinInherited(ctx context.Context, s *survey) error {
	if len(s.toStopped) == 0 || len(s.mirrors) == 0 {
		return nil
	}
	m.say.line("the target's brokers %v are down and may have other defaults, so the topics get the settings that they inherit as their own", s.toStopped)

	// The clients are stopped, so topics that inherit the same share their requests.
	alike := map[string][]*topic{}
	for _, t := range s.mirrors {
		key := fmt.Sprint(t.toConfig.inheritedValues())
		alike[key] = append(alike[key], t)
	}

	for _, group := range alike {
		var changes []kadm.AlterConfig
		for name, value := range group[0].toConfig.inheritedValues() {
			changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: &value})
		}

		for some := range slices.Chunk(names(group), namesAtOnce) {
			if err := m.alter(ctx, changes, some...); err != nil {
				return fmt.Errorf("settings in the target, so nothing was cut over: %w", err)
			}
		}
	}
	return nil
}

// inheritedValues returns those of Kafka's settings that a topic inherits.
func (c config) inheritedValues() map[string]string {
	values := map[string]string{}
	for _, name := range c.inherited() {
		if value := c[name].Value; value != nil && !strings.HasPrefix(name, "thermocline.") {
			values[name] = *value
		}
	}
	return values
}

// inherited lists the settings that come from a broker's defaults, and would act on a copy.
func (c config) inherited() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c)), func(name string) bool {
		row, known := settings.OfTopics.Lookup(name)
		return c.own(name) || !known || row.Handling != settings.Honoured || aboutReplicas(name)
	})
}

// inheritors picks a few topics that together inherit all that any of them does. Each broker is asked only about those.
func inheritors(topics []*topic, configOf func(*topic) config) (picked []string) {
	covered := map[string]bool{}
	for _, t := range topics {
		before := len(covered)
		for _, name := range configOf(t).inherited() {
			covered[name] = true
		}
		if len(covered) > before {
			picked = append(picked, t.name)
		}
	}
	return picked
}

// compareDefaults returns the settings that the topics inherit with different values from different brokers.
// byOldLimit has a broker that knows oldTimestampLimit under true, and one that does not under false, if there are such.
func (c *cluster) compareDefaults(ctx context.Context, list *troubles, where string, brokers []int32, topics []string) (disputes []dispute, byOldLimit map[bool]int32) {
	if len(brokers) < 2 || len(topics) == 0 {
		return nil, nil
	}

	type inheritance struct{ topic, name string }
	type answer struct {
		broker int32
		value  string
	}
	firsts := map[inheritance]answer{}
	byOldLimit = map[bool]int32{}

	answers := c.configsAtEach(ctx, list, where, brokers, topics)
	for i, broker := range brokers {
		configs := answers[i]
		if configs == nil {
			continue
		}

		_, knows := configs[topics[0]][oldTimestampLimit]
		byOldLimit[knows] = broker

		for _, topic := range topics {
			for _, name := range configs[topic].inherited() {
				value := configs[topic].value(name)
				first, seen := firsts[inheritance{topic, name}]
				if !seen {
					firsts[inheritance{topic, name}] = answer{broker, value}
				}
				if !seen || value == first.value {
					continue
				}

				if at := slices.IndexFunc(disputes, func(d dispute) bool { return d.name == name }); at >= 0 {
					disputes[at].values = append(disputes[at].values, value)
					continue
				}
				disputes = append(disputes, dispute{name, []string{first.value, value}, stuck(fmt.Sprintf(
					"%s in %s: its default is %q on broker %d, and %q on broker %d: give the brokers the same one, or set it there on each topic that inherits it, such as %s",
					name, where, first.value, first.broker, value, broker, topic))})
			}
		}
	}
	return disputes, byOldLimit
}

// compareOldLimits notes the mirrors whose own oldTimestampLimit holds only on some brokers, amid an upgrade to Kafka 4.
// The newer ones do not even show it, so any topic may have it.
func (c *cluster) compareOldLimits(ctx context.Context, s *survey, older, newer int32) {
	for some := range slices.Chunk(names(s.mirrors), namesAtOnce) {
		before, olderErr := c.configsAt(ctx, older, some)
		after, newerErr := c.configsAt(ctx, newer, some)
		if s.add(cmp.Or(olderErr, newerErr), "the limits on timestamps in the source") {
			return
		}

		for _, topic := range some {
			differs := func(name string) bool { return before[topic].value(name) != after[topic].value(name) }
			if before[topic].own(oldTimestampLimit) && slices.ContainsFunc(timestampLimits, differs) {
				s.disputes = append(s.disputes, stuck(fmt.Sprintf(
					"topic %s in the source: its %s holds on broker %d, and not on broker %d: finish the upgrade to Kafka 4, or give the topic that value as %s there",
					topic, oldTimestampLimit, older, newer, strings.Join(timestampLimits, " and "))))
			}
		}
	}
}

// configsAtEach asks brokers side by side, and returns nil for one that has not answered.
func (c *cluster) configsAtEach(ctx context.Context, list *troubles, where string, brokers []int32, topics []string) []map[string]config {
	answers := make([]map[string]config, len(brokers))

	var requests sync.WaitGroup
	for i, broker := range brokers {
		requests.Go(func() {
			var err error
			answers[i], err = c.configsAt(ctx, broker, topics)
			list.add(err, "the defaults of broker %d of %s", broker, where)
		})
	}
	requests.Wait()
	return answers
}

// configsAt returns the settings of topics as one broker has them, in the target's terms.
func (c *cluster) configsAt(ctx context.Context, broker int32, topics []string) (map[string]config, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, topic := range topics {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic})
	}
	resp, err := c.raw.Broker(int(broker)).RetriableRequest(ctx, req)
	if err != nil {
		return nil, err
	}

	configs := map[string]config{}
	for _, r := range resp.(*kmsg.DescribeConfigsResponse).Resources {
		if err := refusedWith(r.ErrorCode, r.ErrorMessage); err != nil {
			return nil, fmt.Errorf("settings of %s: %w", r.ResourceName, err)
		}

		found := config{}
		for _, one := range r.Configs {
			found[one.Name] = kadm.Config{Key: one.Name, Value: one.Value, Source: one.Source}
		}
		found.translate()
		configs[r.ResourceName] = found
	}
	return configs, nil
}
