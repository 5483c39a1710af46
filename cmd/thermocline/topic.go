package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/cli"
	"thermocline/metadata/settings"
)

// rollConfig is the topic config whose change asks the shards' leaders to
// seal, upload and trim at once.
const rollConfig = "thermocline.roll"

func topicCommand() *cobra.Command {
	c := &cli.Cluster{}
	var o cli.Output
	cmd := &cobra.Command{
		Use:               "topic",
		Short:             "Create, list, describe, alter, roll, trim, empty and delete topics",
		PersistentPreRunE: func(*cobra.Command, []string) error { return o.Check() },
	}
	c.AddFlag(cmd)
	o.AddFlag(cmd)
	cmd.AddCommand(topicCreate(c), topicList(c, &o), topicDescribe(c, &o), topicSettings(c, &o), topicAlter(c), topicDelete(c, &o), topicTrim(c, &o), topicEmpty(c, &o), topicRoll(c))
	c.CompleteNames(cmd)
	return cmd
}

func topicCreate(c *cli.Cluster) *cobra.Command {
	var partitions int32
	var factor int16
	var configs []string
	var ifNotExists bool
	var set map[string]*string
	cmd := &cobra.Command{
		Use:     "create TOPIC…",
		Short:   "Create topics",
		Example: "  thermocline topic create flights --partitions 12 --config retention.ms=-1",
		Args:    cli.NamesOf("topic", "flights"),
		PreRunE: func(*cobra.Command, []string) (err error) {
			set, err = parseSettings(settings.OfTopics, "--config", configs)
			return err
		},
		RunE: c.Run(func(cmd *cobra.Command, adm *kadm.Client, args []string) error {
			answers, err := adm.CreateTopics(cmd.Context(), partitions, factor, set, args...)
			if err != nil {
				return err
			}
			return each("topic", args, func(name string) error {
				a := answers[name]
				if errors.Is(a.Err, kerr.TopicAlreadyExists) && ifNotExists {
					fmt.Fprintf(cmd.OutOrStdout(), "%s exists already\n", name)
					return nil
				}
				if a.Err != nil {
					return cli.Refused(a.Err, a.ErrMessage)
				}
				fmt.Fprintf(cmd.OutOrStdout(), "created %s\n", name)
				return warnOfIdleConfigs(cmd, adm, name, set)
			})
		}),
	}
	cmd.Flags().Int32VarP(&partitions, "partitions", "p", -1, "number of partitions (-1: the brokers' num.partitions)")
	cmd.Flags().Int16VarP(&factor, "replication-factor", "r", -1, "replication factor (-1: the brokers' default)")
	cmd.Flags().StringArrayVarP(&configs, "config", "c", nil, "topic config key=value; durations and sizes take units (7d, 1GB); may be repeated")
	cmd.Flags().BoolVar(&ifNotExists, "if-not-exists", false, "succeed if the topic exists already")
	cmd.ValidArgsFunction = cobra.NoFileCompletions // the name is a new one
	return cmd
}

func topicDescribe(c *cli.Cluster, o *cli.Output) *cobra.Command {
	var lacking bool
	cmd := &cobra.Command{
		Use:   "describe TOPIC…",
		Short: "Show partitions, leaders, offsets and set configs",
		Example: `  thermocline topic describe flights
  thermocline topic describe --under-replicated`,
		Args: func(cmd *cobra.Command, args []string) error {
			if lacking && len(args) == 0 {
				return nil
			}
			return cli.NamesOf("topic", "flights")(cmd, args)
		},
		RunE: withClient(c, func(cmd *cobra.Command, cl *kgo.Client, args []string) error {
			adm := kadm.NewClient(cl)
			topics, err := adm.ListTopics(cmd.Context(), args...)
			if err != nil {
				return err
			}
			if lacking {
				if args = underReplicated(topics); len(args) == 0 {
					fmt.Fprintln(cmd.ErrOrStderr(), "no partition is under-replicated")
					return o.Print(cmd, []describedTopic{}, func(io.Writer) error { return nil })
				}
			}
			starts, _ := adm.ListStartOffsets(cmd.Context(), args...)
			ends, _ := adm.ListEndOffsets(cmd.Context(), args...)
			configs := ownConfigs(cmd.Context(), cl, args)
			var found []describedTopic
			failed := each("topic", args, func(name string) error {
				t, ok := topics[name]
				if !ok || t.Err != nil {
					return cli.OrUnknown(t.Err)
				}
				if err := configs[name].err; err != nil {
					cmd.PrintErrf("warning: the settings of %s are not shown: %v\n", cli.Shown(name), err)
				}
				d := describeTopic(t, starts, ends, configs[name])
				if lacking {
					d.Partitions = slices.DeleteFunc(d.Partitions, func(p describedPartition) bool { return !lacksReplica(t.Partitions[p.Partition]) })
				}
				found = append(found, d)
				return nil
			})
			err = o.Print(cmd, found, func(out io.Writer) error {
				for _, t := range found {
					if err := t.print(out); err != nil {
						return err
					}
				}
				return nil
			})
			return errors.Join(failed, err)
		}),
	}
	cmd.Flags().BoolVar(&lacking, "under-replicated", false, "only partitions with a replica out of sync, or without a leader; of all topics if none is named")
	return cmd
}

// underReplicated names the topics with a partition that lacks a replica, and those that were refused.
func underReplicated(topics kadm.TopicDetails) (names []string) {
	for _, t := range topics.Sorted() {
		if t.Err != nil || slices.ContainsFunc(t.Partitions.Sorted(), lacksReplica) {
			names = append(names, t.Topic)
		}
	}
	return names
}

func lacksReplica(p kadm.PartitionDetail) bool { return p.Leader < 0 || len(p.ISR) < len(p.Replicas) }

// describedTopic is what describe shows of a topic.
type describedTopic struct {
	Topic      string               `json:"topic"`
	ID         string               `json:"id"`
	KafkaID    string               `json:"kafka_id"` // the same id, as Kafka's tools write it
	Configs    map[string]string    `json:"configs"`  // those that were set for it
	Partitions []describedPartition `json:"partitions"`
	// ConfigsUnknown is set if Configs is empty because they could not be read.
	ConfigsUnknown bool `json:"configs_unknown,omitempty"`

	total int // of partitions, shown or not
}

type describedPartition struct {
	Partition int32   `json:"partition"`
	Leader    int32   `json:"leader"` // -1: none
	Epoch     int32   `json:"epoch"`
	Replicas  []int32 `json:"replicas"`
	ISR       []int32 `json:"isr"`
	Start     *int64  `json:"start"` // null while it cannot be told
	End       *int64  `json:"end"`
}

// ownConfig has the settings that were set on a topic, or why they are unknown.
type ownConfig struct {
	values map[string]string
	err    error
}

// ownConfigs has an entry for each topic. kadm would leave out all that follow one which the user may not read.
func ownConfigs(ctx context.Context, cl *kgo.Client, topics []string) map[string]ownConfig {
	req := kmsg.NewPtrDescribeConfigsRequest()
	for _, topic := range topics {
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic})
	}
	resp, err := req.RequestWith(ctx, cl)

	configs := map[string]ownConfig{}
	for _, topic := range topics {
		configs[topic] = ownConfig{map[string]string{}, cmp.Or(err, errors.New("the broker's response does not include them"))}
	}
	if err != nil {
		return configs
	}

	for _, r := range resp.Resources {
		own := ownConfig{map[string]string{}, refusedWith(r.ErrorCode, r.ErrorMessage)}
		for _, entry := range r.Configs {
			if entry.Source == kmsg.ConfigSourceDynamicTopicConfig && entry.Value != nil && entry.Name != settings.EpochBase {
				own.values[entry.Name] = *entry.Value
			}
		}
		configs[r.ResourceName] = own
	}
	return configs
}

func describeTopic(t kadm.TopicDetail, starts, ends kadm.ListedOffsets, own ownConfig) describedTopic {
	d := describedTopic{Topic: t.Topic, ID: t.ID.String(), KafkaID: kafkaID(t.ID), Configs: own.values, ConfigsUnknown: own.err != nil, total: len(t.Partitions)}
	for _, p := range t.Partitions.Sorted() {
		d.Partitions = append(d.Partitions, describedPartition{p.Partition, p.Leader, p.LeaderEpoch, p.Replicas, p.ISR,
			listed(starts, t.Topic, p.Partition), listed(ends, t.Topic, p.Partition)})
	}
	return d
}

func (d *describedTopic) print(out io.Writer) error {
	fmt.Fprintf(out, "%s  id %s  %s\n", d.Topic, d.KafkaID, counted(d.total, "partition"))
	for _, k := range slices.Sorted(maps.Keys(d.Configs)) {
		fmt.Fprintf(out, "  %s=%s\n", k, d.Configs[k])
	}
	w := cli.Table(out, "PARTITION", "LEADER", "EPOCH", "REPLICAS", "ISR", "START", "END")
	for _, p := range d.Partitions {
		fmt.Fprintf(w, "%d\t%d\t%d\t%s\t%s\t%s\t%s\n", p.Partition, p.Leader, p.Epoch, cli.JoinInts(p.Replicas), cli.JoinInts(p.ISR), orAsked(p.Start), orAsked(p.End))
	}
	return w.Flush()
}

func topicAlter(c *cli.Cluster) *cobra.Command {
	var partitions int
	var configs, deletes []string
	var yes bool
	var set map[string]*string
	cmd := &cobra.Command{
		Use:     "alter TOPIC",
		Short:   "Change configs or add partitions",
		Example: "  thermocline topic alter flights --config retention.ms=1d --partitions 24",
		Args:    cli.NameOf("topic", "flights"),
		PreRunE: func(*cobra.Command, []string) (err error) {
			if len(configs) == 0 && len(deletes) == 0 && partitions == 0 {
				return errors.New("nothing to change: give --config, --delete-config or --partitions")
			}
			set, err = parseSettings(settings.OfTopics, "--config", configs)
			return err
		},
		RunE: withClient(c, func(cmd *cobra.Command, cl *kgo.Client, args []string) error {
			if err := alterTopic(cmd, cl, args[0], configChanges{set, deletes}, partitions, yes); err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "altered %s\n", args[0])
			return nil
		}),
	}
	cmd.Flags().IntVarP(&partitions, "partitions", "p", 0, "new total number of partitions (only upwards)")
	cmd.Flags().StringArrayVarP(&configs, "config", "c", nil, "set key=value; durations and sizes take units (7d, 1GB); may be repeated")
	cmd.Flags().StringArrayVar(&deletes, "delete-config", nil, "return a config to its default; may be repeated")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask before the topic's table loses rows, or keys move under it")
	return cmd
}

// alterTopic changes a topic's settings and, unless partitions is 0, its number of partitions.
func alterTopic(cmd *cobra.Command, cl *kgo.Client, topic string, c configChanges, partitions int, yes bool) error {
	ctx, adm := cmd.Context(), kadm.NewClient(cl)
	if err := knownConfigs(ctx, adm, topic, c.resets); err != nil {
		return err
	}

	more, err := guardTable(cmd, cl, newTopicChange(topic, c.sets, c.resets, partitions), yes)
	if err != nil {
		return err
	}
	if err := alterConfigs(ctx, cl, topic, configChanges{c.sets, slices.Concat(c.resets, more)}); err != nil {
		return err
	}

	if partitions > 0 {
		answers, err := adm.UpdatePartitions(ctx, partitions, topic)
		if err != nil {
			return err
		}
		if a := answers[topic]; a.Err != nil {
			return fmt.Errorf("topic %s: %w", cli.Shown(topic), cli.Refused(a.Err, a.ErrMessage))
		}
	}
	return warnOfIdleConfigs(cmd, adm, topic, c.sets)
}

// knownConfigs refuses names that the topic has no config of: brokers take the
// deletion of what is not there for done, and a mistyped one would stay in force.
func knownConfigs(ctx context.Context, adm *kadm.Client, topic string, names []string) error {
	if len(names) == 0 {
		return nil
	}
	described, err := adm.DescribeTopicConfigs(ctx, topic)
	if err != nil {
		return fmt.Errorf("fetching the configs of %s: %w", cli.Shown(topic), err)
	}
	known := map[string]bool{}
	for _, r := range described {
		if r.Err != nil {
			return fmt.Errorf("topic %s: %w", cli.Shown(topic), cli.Refused(r.Err, r.ErrMessage))
		}
		for _, c := range r.Configs {
			known[c.Key] = true
		}
	}
	for _, n := range names {
		if !known[n] {
			return fmt.Errorf("topics have no config %q (thermocline topic config %s lists them)", n, cli.Shown(topic))
		}
	}
	return nil
}

func alterConfigs(ctx context.Context, cl *kgo.Client, topic string, c configChanges) error {
	if len(c.names()) == 0 {
		return nil
	}

	resource := configResource{kmsg.ConfigResourceTypeTopic, topic}
	if err := resource.alter(ctx, cl, c); err != nil {
		return fmt.Errorf("topic %s: %w", cli.Shown(topic), err)
	}
	return nil
}

func topicRoll(c *cli.Cluster) *cobra.Command {
	var wait bool
	var timeout time.Duration
	cmd := &cobra.Command{
		Use:   "roll TOPIC",
		Short: "Seal what the brokers hold of a topic, upload it and trim it now",
		Long: `Seal what the brokers hold of a topic, upload it to the object store and trim
it from the brokers now, instead of after tiering.segment.bytes or
tiering.segment.ms. Other topics in the same shards go along.`,
		Args: cli.NameOf("topic", "flights"),
		RunE: withClient(c, func(cmd *cobra.Command, cl *kgo.Client, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
			defer cancel()
			ends, err := askForRoll(ctx, cl, args[0])
			if err != nil {
				return err
			}
			if !wait {
				fmt.Fprintf(cmd.OutOrStdout(), "requested a roll of %s\n", args[0])
				return nil
			}
			if err := waitTiered(ctx, kadm.NewClient(cl), args[0], ends); err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "rolled %s: all %d partitions are in the store\n", args[0], len(ends[args[0]]))
			return nil
		}),
	}
	cmd.Flags().BoolVar(&wait, "wait", false, "return once everything is in the store and trimmed")
	cmd.Flags().DurationVar(&timeout, "timeout", time.Minute, "how long to wait, also for partitions whose leader is changing")
	return cmd
}

// askForRoll returns where the topic's partitions ended before it asked. It asks
// again until ctx ends while leaders and the controller are changing: a broker
// that has just died is still named for a moment.
func askForRoll(ctx context.Context, cl *kgo.Client, topic string) (kadm.ListedOffsets, error) {
	adm := kadm.NewClient(cl)
	ends, err := listOffsetsUntil(ctx, func(ctx context.Context) (kadm.ListedOffsets, error) { return adm.ListEndOffsets(ctx, topic) })
	if err != nil {
		return nil, fmt.Errorf("topic %s: %w", cli.Shown(topic), cli.Refused(err, ""))
	}
	until, _ := ctx.Deadline()
	now := strconv.FormatInt(time.Now().UnixMilli(), 10)
	err = patiently(ctx, until, func() error {
		return alterConfigs(ctx, cl, topic, configChanges{sets: map[string]*string{rollConfig: &now}})
	})
	if err != nil {
		return nil, fmt.Errorf("requesting a roll (a Thermocline cluster is needed): %w", err)
	}
	return ends, nil
}

// waitTiered polls until every offset below ends is served from the store: the
// earliest local offset (KIP-405's -4) has reached it.
func waitTiered(ctx context.Context, adm *kadm.Client, topic string, ends kadm.ListedOffsets) error {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	last := int32(-1) // the partition that was behind when the brokers last answered
	for {
		behind := int32(-1)
		local, err := adm.ListOffsetsAfterMilli(ctx, earliestLocal, topic)
		if err == nil {
			err = local.Error()
		}
		if err == nil {
			ends.Each(func(e kadm.ListedOffset) {
				if l, ok := local.Lookup(topic, e.Partition); !ok || l.Offset < e.Offset {
					behind = e.Partition
				}
			})
			if behind < 0 {
				return nil
			}
			last = behind
		}
		select {
		case <-ctx.Done():
			if last < 0 {
				return fmt.Errorf("waiting for %s to be in the store: %w", topic, err)
			}
			return fmt.Errorf("partition %s/%d is not in the store yet: is the store reachable? (see /metrics and the brokers' logs)", topic, last)
		case <-tick.C:
		}
	}
}

// earliestLocal is ListOffsets' special timestamp for the first offset that
// the brokers hold themselves (KIP-405).
const earliestLocal = -4

// parseConfigs reads what was given with a flag, key=value each.
func parseConfigs(flag string, list []string) (map[string]*string, error) {
	set := make(map[string]*string, len(list))
	for _, kv := range list {
		k, v, ok := strings.Cut(kv, "=")
		if !ok || k == "" {
			return nil, fmt.Errorf("write %s key=value, not %q", flag, kv)
		}
		set[k] = &v
	}
	return set, nil
}

// each runs do for each name and joins the errors under their names.
func each(kind string, names []string, do func(string) error) error {
	var errs []error
	for _, n := range names {
		if err := do(n); err != nil {
			errs = append(errs, fmt.Errorf("%s %s: %w", kind, cli.Shown(n), err))
		}
	}
	return errors.Join(errs...)
}

func listed(l kadm.ListedOffsets, topic string, partition int32) *int64 {
	o, ok := l.Lookup(topic, partition)
	if !ok || o.Err != nil {
		return nil
	}
	return &o.Offset
}

// orAsked shows an offset, or that it could not be told.
func orAsked(offset *int64) string {
	if offset == nil {
		return "?"
	}
	return strconv.FormatInt(*offset, 10)
}
