package main

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/cmd/cli/groups"
)

const (
	// listLagsWithin bounds what the lags add to a list, which is of use without them.
	listLagsWithin = 5 * time.Second
	// groupsAtOnce bounds the groups of one request for offsets.
	groupsAtOnce = 500
)

// addLags gives a lag to each group that has offsets, if all of them can be compared with their logs.
func addLags(ctx context.Context, adm *kadm.Client, listed []listedGroup) {
	ctx, cancel := context.WithTimeout(ctx, listLagsWithin)
	defer cancel()

	var sharing, committing []string
	for _, l := range listed {
		if l.Type == groups.Share {
			sharing = append(sharing, l.Group)
		} else {
			committing = append(committing, l.Group)
		}
	}

	// Share groups come last: while any partition has no leader, the request for their offsets takes all the time.
	lags := totalLags(ctx, adm, committedOffsets(ctx, adm, committing))
	maps.Copy(lags, totalLags(ctx, adm, shareOffsets(ctx, adm, sharing)))

	for i, l := range listed {
		listed[i].Lag = lags[l.Group]
	}
}

// committedOffsets leaves out the groups whose offsets cannot be fetched.
func committedOffsets(ctx context.Context, adm *kadm.Client, names []string) map[string]groups.Offsets {
	offsets := map[string]groups.Offsets{}
	for some := range slices.Chunk(names, groupsAtOnce) {
		for name, r := range adm.FetchManyOffsets(ctx, some...) {
			if r.Err == nil {
				offsets[name] = groups.Offsets{OffsetResponses: r.Fetched}
			}
		}
	}
	return offsets
}

// shareOffsets is committedOffsets for share groups.
func shareOffsets(ctx context.Context, adm *kadm.Client, names []string) map[string]groups.Offsets {
	offsets := map[string]groups.Offsets{}
	for some := range slices.Chunk(names, groupsAtOnce) {
		described, _ := adm.DescribeShareGroupOffsets(ctx, some...) // What has failed is left out.
		for name, d := range described {
			if d.Err == nil {
				offsets[name] = groups.OfShareGroup(d.Offsets)
			}
		}
	}
	return offsets
}

// totalLags compares the offsets of groups with their logs.
func totalLags(ctx context.Context, adm *kadm.Client, offsets map[string]groups.Offsets) map[string]*int64 {
	lags := map[string]*int64{}

	topics := kadm.TopicsSet{}
	for _, o := range offsets {
		topics.Merge(o.Partitions())
	}
	if len(topics) == 0 {
		return lags
	}

	starts, ends, err := logBounds(ctx, adm, topics.Topics())
	if err != nil {
		return lags
	}

	for name, o := range offsets {
		lags[name] = totalLag(o, starts, ends)
	}
	return lags
}

// totalLag is nil if a part is unknown, since the rest would look like progress.
func totalLag(offsets groups.Offsets, starts, ends kadm.ListedOffsets) (total *int64) {
	var sum int64
	for _, o := range offsets.Sorted() {
		if o.Err == nil && o.At < 0 {
			continue // The group has no offset there.
		}

		start, end, problem := bounds(o.Topic, o.Partition, starts, ends)
		if o.Err != nil || problem != "" {
			return nil
		}

		sum += offsets.Lag(o.Topic, o.Partition, start, end)
		total = &sum
	}
	return total
}
