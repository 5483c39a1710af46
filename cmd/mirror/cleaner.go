package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// checkCleaner notes a source that compacts nothing, whatever its topics' settings say.
// Its applications may rely on records that compaction here removes soon after the cut-over.
func (m *mirror) checkCleaner(ctx context.Context, s *survey) {
	const text = "its log cleaner is off (%s=%s), so compacted topics such as %s keep all their records there, and only the last of each key here. " +
		"Switch the cleaner on, or give those topics cleanup.policy=delete and the retention that they need, or add --accept-loss"

	compacted := slices.IndexFunc(s.pairs, func(p *pair) bool { return p.compacted })
	alwaysCompacts := slices.ContainsFunc(s.mirrors, func(t *topic) bool { return t.fromConfig.isThermoclines() })
	if compacted < 0 || alwaysCompacts || len(s.fromBrokers) == 0 {
		return
	}

	brokers, err := m.source.DescribeBrokerConfigs(ctx, s.fromBrokers...)
	for _, b := range brokers {
		if off := slices.IndexFunc(b.Configs, switchesCleanerOff); off >= 0 {
			setting := b.Configs[off]
			s.add(stuck(fmt.Sprintf(text, setting.Key, setting.MaybeValue(), s.pairs[compacted].from.topic)), "broker %s of the source", b.Name)
		}
		err = errors.Join(err, b.Err)
	}

	// A hosted Kafka may refuse with any code.
	if refusal, ok := errors.AsType[*kerr.Error](err); ok && !refusal.Retriable {
		m.say.once("warning: the source does not show its brokers' settings (%s), which takes DescribeConfigs on the cluster. "+
			"If its log cleaner is off, compaction here removes records that it keeps", refusal.Message)
		return
	}
	s.add(err, "the settings of the source's brokers")
}

func switchesCleanerOff(c kadm.Config) bool {
	return c.Key == "log.cleaner.enable" && c.MaybeValue() == "false" || c.Key == "log.cleaner.threads" && c.MaybeValue() == "0"
}
