package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/cli"
)

// groupSetting is one line of `group config`.
type groupSetting struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	// Own is set if the group has its own value, and not the brokers' default.
	Own bool `json:"own"`
}

func groupConfig(o *groupOptions) *cobra.Command {
	var pairs, resets []string
	var sets map[string]*string

	cmd := &cobra.Command{
		Use:   "config GROUP",
		Short: "Show or change a group's settings",
		Long: `Show or change a group's settings. Those that begin with share. apply to share
groups, streams. to Streams groups, and consumer. to groups of the consumer
protocol (KIP-848). Members of a classic group bring their own.

The group need not exist: set share.auto.offset.reset before its first member starts.
The changes of one command are made together or not at all.`,
		Example: `  thermocline group config workers
  thermocline group config workers --set share.auto.offset.reset=earliest --set share.delivery.count.limit=3
  thermocline group config workers --reset share.delivery.count.limit`,
		Args: cli.NameOf("group", "workers"),
	}
	cmd.Flags().StringArrayVar(&pairs, "set", nil, "set key=value; may be repeated")
	cmd.Flags().StringArrayVar(&resets, "reset", nil, "return a setting to its default; may be repeated")

	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		sets, err = parseConfigs("--set", pairs)
		return err
	}

	cmd.RunE = o.run(func(cmd *cobra.Command, adm groupClient, args []string) error {
		group := args[0]

		// Only the broker that made a change is sure to show it at once.
		broker, err := anyBroker(cmd.Context(), adm)
		if err != nil {
			return err
		}

		settings, err := changeGroupSettings(cmd.Context(), broker, group, sets, resets)
		if err != nil {
			return fmt.Errorf("group %s: %w", cli.Shown(group), err)
		}
		return o.output.Print(cmd, settings, func(out io.Writer) error { return printGroupSettings(out, settings) })
	})
	return cmd
}

// anyBroker returns a broker that has just responded.
func anyBroker(ctx context.Context, adm groupClient) (kmsg.Requestor, error) {
	if _, err := adm.BrokerMetadata(ctx); err != nil {
		return nil, err
	}

	failed := errors.New("no broker responds")
	for _, broker := range adm.kafka.DiscoveredBrokers() {
		_, err := broker.Request(ctx, kmsg.NewPtrApiVersionsRequest())
		if err == nil {
			return broker, nil
		}
		failed = errors.Join(failed, err)
	}
	return nil, failed
}

// changeGroupSettings returns all of a group's settings after the changes, of which there may be none.
func changeGroupSettings(ctx context.Context, broker kmsg.Requestor, group string, sets map[string]*string, resets []string) ([]groupSetting, error) {
	before, err := describeGroupSettings(ctx, broker, group)
	if err != nil || len(sets)+len(resets) == 0 {
		return before, err
	}

	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	for _, name := range slices.Sorted(maps.Keys(sets)) {
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: kmsg.IncrementalAlterConfigOpSet, Value: sets[name]}
		resource.Configs = append(resource.Configs, change)
	}
	for _, name := range resets {
		// Brokers accept the deletion of any name, so a misspelt setting would stay in force.
		if !slices.ContainsFunc(before, func(s groupSetting) bool { return s.Name == name }) {
			return nil, fmt.Errorf("--reset: groups have no setting %q (thermocline group config %s lists them)", name, cli.Shown(group))
		}
		change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Op: kmsg.IncrementalAlterConfigOpDelete}
		resource.Configs = append(resource.Configs, change)
	}

	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources {
		if err := refusedWith(r.ErrorCode, r.ErrorMessage); err != nil {
			return nil, err
		}
	}

	return describeGroupSettings(ctx, broker, group)
}

func describeGroupSettings(ctx context.Context, broker kmsg.Requestor, group string) ([]groupSetting, error) {
	resource := kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group}
	req := kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{resource}}
	resp, err := req.RequestWith(ctx, broker)
	if err != nil {
		return nil, err
	}

	settings := []groupSetting{}
	for _, r := range resp.Resources {
		if err := refusedWith(r.ErrorCode, r.ErrorMessage); err != nil {
			return nil, err
		}
		for _, c := range r.Configs {
			settings = append(settings, groupSetting{Name: c.Name, Value: orEmpty(c.Value), Own: c.Source == kmsg.ConfigSourceGroupConfig})
		}
	}

	slices.SortFunc(settings, func(a, b groupSetting) int { return cmp.Compare(a.Name, b.Name) })
	return settings, nil
}

// refusedWith turns the error fields of a response into a sentence, or nil.
func refusedWith(code int16, message *string) error {
	if code == 0 {
		return nil
	}
	return cli.Refused(kerr.ErrorForCode(code), orEmpty(message))
}

func orEmpty(text *string) string {
	if text == nil {
		return ""
	}
	return *text
}

func printGroupSettings(out io.Writer, settings []groupSetting) error {
	table := cli.Table(out, "SETTING", "VALUE", "FROM")
	for _, s := range settings {
		from := "default"
		if s.Own {
			from = "group"
		}
		_, _ = fmt.Fprintf(table, "%s\t%s\t%s\n", s.Name, cli.OrDash(s.Value), from) // Flush has the error.
	}
	return table.Flush()
}
