package main

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"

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
	return &cobra.Command{
		Use:   "list",
		Short: "List topics with their partitions and sizes",
		Long: `List topics. A topic's size is that of one copy of its records as they are stored,
on the brokers and in the object store. It is a dash if a partition's leader does
not respond, or the user lacks Describe on the cluster.`,
		Args: cobra.NoArgs,
		RunE: c.Run(func(cmd *cobra.Command, adm *kadm.Client, _ []string) error {
			topics, err := adm.ListTopics(cmd.Context())
			if err != nil {
				return err
			}

			ctx, cancel := context.WithTimeout(cmd.Context(), sizesTimeout)
			defer cancel()
			dirs, _ := adm.DescribeAllLogDirs(ctx, nil) // The list is of use without sizes too.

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
			return o.Print(cmd, list, func(out io.Writer) error { return printTopics(out, list) })
		}),
	}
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
