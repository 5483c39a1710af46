package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/metadata/settings"
)

// warnOfIdleConfigs says which of the configs that were set have no effect on
// a Thermocline cluster: they are kept, so that tools which set them work, and
// who sets one by hand should not wait for what will not happen.
func warnOfIdleConfigs(cmd *cobra.Command, adm *kadm.Client, topic string, set map[string]*string) error {
	idle := idleConfigs(set)
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if strings.HasPrefix(name, settings.TableValues+".") && set[name] != nil && set[settings.TableValues] == nil {
			idle = append(idle, settings.Setting{Name: name, Why: "the topic has no table. To give it one, set " + settings.TableValues})
		}
	}
	if len(idle) == 0 {
		return nil
	}

	config, err := topicConfig(cmd.Context(), adm, topic)
	if _, refused := errors.AsType[*kerr.Error](err); err != nil && !refused {
		return fmt.Errorf("fetching the topic's configs: %w", err)
	}

	// In other clusters these configs do have an effect.
	if _, ours := config[rollConfig]; !ours {
		return nil
	}

	for _, d := range idle {
		if d.Handling == settings.Stored || !settings.TableOf(config).Enabled() {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s=%s is kept, and has no effect: %s\n", d.Name, *set[d.Name], d.Why)
		}
	}
	return nil
}

// idleConfigs are those of set that brokers only keep, with another value
// than what holds anyway.
func idleConfigs(set map[string]*string) []settings.Setting {
	var out []settings.Setting
	for _, name := range slices.Sorted(maps.Keys(set)) {
		d, known := settings.OfTopics.Lookup(name)
		if !known || d.Handling != settings.Stored || set[name] == nil {
			continue
		}
		if !strings.EqualFold(strings.TrimSpace(*set[name]), d.Default) {
			out = append(out, *d)
		}
	}
	return out
}
