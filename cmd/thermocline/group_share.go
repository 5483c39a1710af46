package main

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/cmd/cli"
	"thermocline/cmd/cli/groups"
)

// resetShareGroup sets start offsets, which also forgets what was acknowledged beyond them.
func resetShareGroup(ctx context.Context, adm *kadm.Client, group string, offsets kadm.Offsets) (kadm.OffsetResponses, error) {
	altered, err := adm.AlterShareGroupOffsets(ctx, group, offsets)

	responses := kadm.OffsetResponses{}
	for topic, partitions := range altered {
		for p, err := range partitions {
			responses.Add(kadm.OffsetResponse{Offset: kadm.Offset{Topic: topic, Partition: p}, Err: err})
		}
	}
	return responses, err
}

// checkShareDeletion refuses what DeleteShareGroupOffsets cannot do.
func checkShareDeletion(g *groupState, s *groupScope) error {
	for _, t := range s.parsed {
		if g.Type == groups.Share && len(t.partitions) > 0 {
			return fmt.Errorf("group %s is a share group, whose offsets are deleted for whole topics: write --topic %s, or move single partitions with reset-offsets",
				cli.Shown(g.Group), cli.Shown(t.topic))
		}
	}
	return nil
}

// deleteShareOffsets gives each chosen partition the result of its topic.
func deleteShareOffsets(ctx context.Context, adm *kadm.Client, group string, chosen kadm.TopicsSet) (kadm.DeleteOffsetsResponses, error) {
	deleted, err := adm.DeleteShareGroupOffsets(ctx, group, chosen.Topics()...)

	responses := kadm.DeleteOffsetsResponses{}
	for topic, partitions := range chosen {
		failed, ok := deleted[topic]
		if !ok {
			failed = fmt.Errorf("the coordinator's response does not include topic %s", cli.Shown(topic))
		}

		responses[topic] = map[int32]error{}
		for p := range partitions {
			responses[topic][p] = failed
		}
	}
	return responses, err
}
