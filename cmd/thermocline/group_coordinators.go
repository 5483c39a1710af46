package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/metadata"
)

// checkOffsetsTopic fails if a partition of __consumer_offsets has no leader. That is the only sign where brokers
// do not say what they have listed. A user who may not describe that topic learns nothing.
func checkOffsetsTopic(ctx context.Context, adm *kadm.Client) error {
	// This asks for all topics. By name, such a user would leave a refusal in the audit log.
	// The context takes the request past the client's cache.
	all, err := adm.Metadata(kadm.WithAuthorizedOps(ctx))
	if err != nil {
		return err
	}

	partitions, leaderless := all.Topics[metadata.OffsetsTopic].Partitions, 0
	for _, p := range partitions {
		if !slices.Contains(all.Brokers.NodeIDs(), p.Leader) {
			leaderless++
		}
	}

	if leaderless == 0 {
		return nil
	}
	return fmt.Errorf("groups may be missing, since %d of %d partitions of %s have no leader. `thermocline status` says why: %w",
		leaderless, len(partitions), metadata.OffsetsTopic, kerr.CoordinatorNotAvailable)
}
