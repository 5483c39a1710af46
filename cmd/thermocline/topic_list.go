package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/cli"
)

// sizesTimeout keeps a broker that hangs from holding up the list.
const sizesTimeout = 2 * time.Second

// listedTopic is one line of the list.
type listedTopic struct {
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	Replicas   int    `json:"replicas"`
	// ID is in standard base64, and KafkaID is the same id as Kafka's tools write it.
	ID      string `json:"id"`
	KafkaID string `json:"kafka_id"`
	// Size is nil if it is unknown.
	Size *int64 `json:"size_bytes"`
}

func topicList(c *cli.Cluster, o *cli.Output) *cobra.Command {
	var isRegex bool
	cmd := &cobra.Command{
		Use:   "list [PATTERN…]",
		Short: "List topics with their partitions and sizes",
		Long: `List all topics, or those that match a pattern. There * stands for any characters,
? for one, and [a-c] for one of those: put it in quotes, or the shell takes it for files.

A topic's size is that of one copy of its records as they are stored, on the brokers
and in the object store. It is a dash if a partition's leader does not respond, or the
user lacks Describe on the cluster.`,
		Example: `  thermocline topic list 'shop.*' '*-changelog'
  thermocline topic list --regex 'orders-[0-9]+'`,
	}
	cmd.Flags().BoolVar(&isRegex, "regex", false, "the patterns are regular expressions for whole names")

	cmd.RunE = withClient(c, func(cmd *cobra.Command, cl *kgo.Client, patterns []string) error {
		topics, unmatched, err := matchTopics(cmd.Context(), kadm.NewClient(cl), patterns, isRegex)
		if err != nil {
			return err
		}
		for _, pattern := range unmatched {
			cmd.PrintErrln(noTopicMatches(pattern, isRegex))
		}

		list := listTopics(cmd.Context(), cl, topics)
		return o.Print(cmd, list, func(out io.Writer) error { return printTopics(out, list) })
	})
	return cmd
}

// matchTopics returns the topics that match a pattern, or all if there is no pattern. Kafka's internal topics are never among them.
func matchTopics(ctx context.Context, adm *kadm.Client, patterns []string, isRegex bool) (matched kadm.TopicDetails, unmatched []string, _ error) {
	all, err := adm.ListTopics(ctx)
	if err != nil || len(patterns) == 0 {
		return all, nil, err
	}

	matched = kadm.TopicDetails{}
	for _, pattern := range patterns {
		if topic, exists := all[pattern]; exists && !isRegex {
			matched[pattern] = topic
			continue
		}

		matches, err := compilePattern(pattern, isRegex)
		if err != nil {
			return nil, nil, err
		}

		found := false
		for name, topic := range all {
			if matches(name) {
				matched[name], found = topic, true
			}
		}
		if !found {
			unmatched = append(unmatched, pattern)
		}
	}
	return matched, unmatched, nil
}

func noTopicMatches(pattern string, isRegex bool) string {
	text := "no topic that you may see matches " + cli.Shown(pattern)
	if !isRegex && (strings.Contains(pattern, ".*") || strings.ContainsAny(pattern, `^$+|(\`)) {
		text += "; if that is a regular expression, add --regex"
	}
	return text
}

// listTopics adds the sizes that can be had in time.
func listTopics(ctx context.Context, cl *kgo.Client, topics kadm.TopicDetails) []listedTopic {
	dirs := leadersLogDirs(ctx, cl, topics)

	list := []listedTopic{}
	for _, t := range topics.Sorted() {
		list = append(list, listedTopic{
			Topic:      t.Topic,
			Partitions: len(t.Partitions),
			Replicas:   t.Partitions.NumReplicas(),
			ID:         t.ID.String(),
			KafkaID:    kafkaID(t.ID),
			Size:       topicSize(t, dirs),
		})
	}
	return list
}

// leadersLogDirs asks each leader by itself, so that one that hangs costs only the sizes of its own topics.
func leadersLogDirs(ctx context.Context, cl *kgo.Client, topics kadm.TopicDetails) kadm.DescribedAllLogDirs {
	ctx, cancel := context.WithTimeout(ctx, sizesTimeout)
	defer cancel()

	leaders := map[int32]bool{}
	topics.EachPartition(func(p kadm.PartitionDetail) {
		if p.Leader >= 0 {
			leaders[p.Leader] = true
		}
	})

	all := kadm.DescribedAllLogDirs{}
	var mu sync.Mutex
	var requests sync.WaitGroup
	for id := range leaders {
		requests.Go(func() {
			if !cli.MayOnCluster(ctx, cl.Broker(int(id)), kmsg.ACLOperationDescribe) {
				return
			}
			dirs, _ := kadm.NewClient(cl).DescribeBrokerLogDirs(ctx, id, nil) // The list is of use without sizes too.

			mu.Lock()
			defer mu.Unlock()
			all[id] = dirs
		})
	}
	requests.Wait()
	return all
}

func printTopics(out io.Writer, list []listedTopic) error {
	table := cli.Table(out, "TOPIC", "PARTITIONS", "REPLICAS", "ID", "SIZE")
	for _, t := range list {
		size := "-"
		if t.Size != nil {
			size = byteSize(*t.Size)
		}
		_, _ = fmt.Fprintf(table, "%s\t%d\t%d\t%s\t%s\n", t.Topic, t.Partitions, t.Replicas, t.KafkaID, size) // Flush has the error.
	}
	return table.Flush()
}

// kafkaID writes a topic's id as Kafka does: in URL-safe base64, without padding.
func kafkaID(id kadm.TopicID) string { return base64.RawURLEncoding.EncodeToString(id[:]) }

// topicSize adds up what the partitions' leaders have, or returns nil if one has not reported.
// A Thermocline leader reports the object store as a second directory.
func topicSize(t kadm.TopicDetail, dirs kadm.DescribedAllLogDirs) *int64 {
	var size int64
	for _, p := range t.Partitions {
		reported := false
		for _, dir := range dirs[p.Leader] {
			held, ok := dir.Topics.Lookup(t.Topic, p.Partition)
			if ok && dir.Err == nil && !held.IsFuture {
				size += held.Size
				reported = true
			}
		}

		if !reported {
			return nil
		}
	}
	return &size
}
