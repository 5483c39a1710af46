package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata/settings"
)

// Each broker describes a topic with its own defaults, even if it has no replica of it, and a survey asks any one.
// If they differ, a copy may get a retention that has never held for the topic.

// checkDefaults notes the settings for which a mirror's value depends on the broker that is asked.
func (m *mirror) checkDefaults(ctx context.Context, s *survey) {
	inSource := inheritors(s.mirrors, func(t *topic) config { return t.fromConfig })
	if byOldLimit := m.source.compareDefaults(ctx, &s.troubles, "the source", s.fromBrokers, inSource); len(byOldLimit) == 2 {
		m.source.compareOldLimits(ctx, s, byOldLimit[true], byOldLimit[false])
	}

	inTarget := inheritors(s.mirrors, func(t *topic) config { return t.toConfig })
	m.target.compareDefaults(ctx, &s.troubles, "the target", s.toBrokers, inTarget)
	m.unasked = s.toStopped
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
func (m *mirror) pinInherited(ctx context.Context, topics []*topic) error {
	if len(m.unasked) == 0 || len(topics) == 0 {
		return nil
	}
	m.say.line("the target's brokers %v are down and may have other defaults, so the topics get the settings that they inherit as their own", m.unasked)

	// The clients are stopped, so topics that inherit the same share their requests.
	alike := map[string][]*topic{}
	for _, t := range topics {
		key := fmt.Sprint(t.inheritedAsInSource())
		alike[key] = append(alike[key], t)
	}

	for _, group := range alike {
		var changes []kadm.AlterConfig
		for name, value := range group[0].inheritedAsInSource() {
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

// inheritedAsInSource returns the settings that were not copied because the target's default is the source's value.
func (t *topic) inheritedAsInSource() map[string]string {
	values := map[string]string{}
	for _, name := range t.toConfig.inherited() {
		if theirs := t.fromConfig[name].Value; theirs != nil && *theirs == t.toConfig.value(name) && !strings.HasPrefix(name, "thermocline.") {
			values[name] = *theirs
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

// compareDefaults notes each setting that the topics inherit with different values from different brokers.
// It returns a broker that knows oldTimestampLimit under true, and one that does not under false, if there are such.
func (c *cluster) compareDefaults(ctx context.Context, list *troubles, where string, brokers []int32, topics []string) map[bool]int32 {
	if len(brokers) < 2 || len(topics) == 0 {
		return nil
	}

	type inheritance struct{ topic, name string }
	type answer struct {
		broker int32
		value  string
	}
	firsts := map[inheritance]answer{}
	noted := map[string]bool{}
	byOldLimit := map[bool]int32{}

	for _, broker := range brokers {
		configs, err := c.configsAt(ctx, broker, topics)
		if list.add(err, "the defaults of broker %d of %s", broker, where) {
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
				} else if value != first.value && !noted[name] {
					noted[name] = true
					list.add(stuck(fmt.Sprintf("its default is %q on broker %d, and %q on broker %d: give the brokers the same one, "+
						"or set it there on each topic that inherits it, such as %s", first.value, first.broker, value, broker, topic)), "%s in %s", name, where)
				}
			}
		}
	}
	return byOldLimit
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
				s.add(stuck(fmt.Sprintf("its %s holds on broker %d, and not on broker %d: finish the upgrade to Kafka 4, or give the topic that value as %s there",
					oldTimestampLimit, older, newer, strings.Join(timestampLimits, " and "))), "topic %s in the source", topic)
			}
		}
	}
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
