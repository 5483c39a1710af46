package metadata

import (
	"context"
	"errors"
	"fmt"
	"math"
)

// The first release had no retention, and its topics must not come under the default of a later one.
// ClusterInfo.RetentionFrom tells them from the others by when they were created.
const (
	// retentionLevel is the feature level from which brokers carry out retention.
	retentionLevel = 2
	// retentionUndecided stands while brokers of the first release may still create topics.
	retentionUndecided = math.MaxInt64
)

// BeforeRetention tells that a topic was created when retention did not exist.
func (c *ClusterInfo) BeforeRetention(t *Topic) bool {
	return c.unmarked() || c.RetentionFrom != 0 && t.Created.UnixMilli() < c.RetentionFrom
}

// unmarked tells a cluster of the first release, which had no owner, that nobody has marked yet.
func (c *ClusterInfo) unmarked() bool { return c.Owner == "" && c.RetentionFrom == 0 }

// MarkRetention notes which topics of a cluster are from before retention. A broker calls it before it
// registers, and then until it is done: that is once no broker of the first release has a replica.
func MarkRetention(ctx context.Context, s Store, c *Cluster) (done bool, err error) {
	if !c.Info.unmarked() && c.Info.RetentionFrom != retentionUndecided {
		return true, nil
	}

	for range updateAttempts {
		if done, err = markRetention(ctx, s, c.FeatureLevel() >= retentionLevel); !errors.Is(err, ErrFenced) {
			break
		}
	}
	if err != nil {
		return false, fmt.Errorf("marking the topics from before retention: %w", err)
	}
	return done, nil
}

func markRetention(ctx context.Context, s Store, upgraded bool) (done bool, _ error) {
	row, err := s.Get(ctx, keyCluster)
	if err != nil {
		return false, err
	}

	info, err := decodeCluster(row)
	undecided := info.RetentionFrom == retentionUndecided
	switch {
	case err != nil:
		return false, err
	case !info.unmarked() && !undecided || undecided && !upgraded:
		return !undecided, nil
	case !upgraded:
		info.RetentionFrom = retentionUndecided
	case undecided:
		info.RetentionFrom, err = createdBy(ctx, s, math.MaxInt64)
	default:
		// The second release has had all brokers, and left no mark. It wrote the secret when its first
		// broker started: topics whose rows are older than that are the first release's.
		var secret Row
		if secret, err = s.Get(ctx, keySecret); err == nil || errors.Is(err, ErrNotFound) {
			info.RetentionFrom, err = createdBy(ctx, s, secret.Modified)
		}
	}

	if err == nil {
		_, err = s.Commit(ctx, Txn{
			Guards: []Guard{{Key: keyCluster, Revision: row.Modified}},
			Writes: []Write{{Key: keyCluster, Value: encodeCluster(info)}},
		})
	}
	return upgraded, err
}

// createdBy is just after the creation of the newest topic whose row is older than a revision. It does
// not go by this machine's clock, which may be behind the one that those topics have their time from.
func createdBy(ctx context.Context, s Store, revision int64) (unixMilli int64, _ error) {
	topics, err := s.List(ctx, prefixTopics)
	if err != nil {
		return 0, err
	}

	for _, r := range topics.Rows {
		t, err := decodeTopic(r)
		if err != nil {
			return 0, err
		}
		if r.Modified < revision {
			unixMilli = max(unixMilli, t.Created.UnixMilli())
		}
	}
	return unixMilli + 1, nil
}
