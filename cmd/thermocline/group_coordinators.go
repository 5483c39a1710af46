package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/metadata"
)

// transactionsTopic is where Apache Kafka's transaction coordinators are. Ours are those of the groups.
const transactionsTopic = "__transaction_state"

// checkCoordinators fails if a partition of the coordinators' topic has no leader. That is the only sign where brokers
// do not say what they have listed. A user who may not describe that topic learns nothing.
// what names the things that were listed. In a cluster without that topic, __consumer_offsets stands for it.
func checkCoordinators(ctx context.Context, adm *kadm.Client, what, topic string) error {
	// This asks for all topics. By name, such a user would leave a refusal in the audit log.
	// The context takes the request past the client's cache.
	all, err := adm.Metadata(kadm.WithAuthorizedOps(ctx))
	if err != nil {
		return err
	}

	if !all.Topics.Has(topic) {
		topic = metadata.OffsetsTopic
	}

	partitions, leaderless := all.Topics[topic].Partitions, 0
	for _, p := range partitions {
		if !slices.Contains(all.Brokers.NodeIDs(), p.Leader) {
			leaderless++
		}
	}

	if leaderless == 0 {
		return nil
	}
	return fmt.Errorf("%s may be missing, since %d of %d partitions of %s have no leader. `thermocline status` says why: %w",
		what, leaderless, len(partitions), topic, kerr.CoordinatorNotAvailable)
}
