package ingest

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata/settings"
)

// Some topic configs carry the cluster's own state (settings.Setting.State), because our commands
// and older brokers have it there. Tools that copy or reconcile topics must neither see nor change it.

// ownClient tells our commands and the console, of any release, from Kafka's tools.
func ownClient(clientID string) bool {
	return clientID == "thermocline-cli" || clientID == "thermocline-console"
}

func isState(name string) bool {
	s, ok := settings.OfTopics.Lookup(name)
	return ok && s.State
}

// shownConfig is a topic's config without its state, unless that is asked for by name, or by
// `thermocline mirror`, which finds its topics by it.
func (d *configDescriber) shownConfig(config map[string]string, only []string) map[string]string {
	shown := maps.Clone(config)
	maps.DeleteFunc(shown, func(name, _ string) bool {
		return isState(name) && !slices.Contains(only, name) && (!d.own || name == settings.Roll || name == settings.MirrorEnded)
	})
	return shown
}

// keepState carries a topic's state over from now to next. A request that leaves it out, or
// writes back the default that it was shown, changes nothing.
func keepState(now, next map[string]string, ops []alterOp) error {
	for i := range settings.OfTopics {
		s := &settings.OfTopics[i]
		if !s.State {
			continue
		}

		old, had := now[s.Name]
		value, has := next[s.Name]
		deleted := deletes(ops, s.Name)
		switch {
		case deleted && had && s.Name == settings.EpochBase:
			return refuse(kerr.InvalidConfig, fmt.Sprintf("%s cannot be deleted: the topic's leader epochs would go back. Kafka's tools do not see it", s.Name))
		case deleted, has && strings.TrimSpace(value) != s.Default:
		case had:
			next[s.Name] = old
		default:
			delete(next, s.Name)
		}
	}
	return nil
}

// noteCutOver dates the request that ends a mirror. No other request changes that time.
func noteCutOver(now, next map[string]string, at time.Time) {
	keepValue(now, next, settings.MirrorEnded)
	if now[settings.MirrorOf] != "" && next[settings.MirrorOf] == "" {
		next[settings.MirrorEnded] = strconv.FormatInt(at.UnixMilli(), 10)
	}
}

// deletes tells whether a request deletes a config by name.
func deletes(ops []alterOp, name string) bool {
	return slices.ContainsFunc(ops, func(op alterOp) bool { return op.Name == name && op.Op == kmsg.IncrementalAlterConfigOpDelete })
}
