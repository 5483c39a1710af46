package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/console/api"
	"thermocline/ingest/restore"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// awaitPage asks the console's API until its response passes a check.
func awaitPage[T any](w *watched, path string, check func(T) bool) {
	w.t.Helper()
	until(w.t, func() error {
		resp, err := http.Get(w.port.URL() + api.Prefix + path)
		if err != nil {
			return err
		}
		defer func() { _ = resp.Body.Close() }()

		var page T
		if err := json.NewDecoder(resp.Body).Decode(&page); err != nil {
			return err
		}
		if resp.StatusCode != http.StatusOK || !check(page) {
			found, _ := json.Marshal(page) // It was JSON a moment ago.
			return fmt.Errorf("%s: %s: %s", path, resp.Status, found)
		}
		return nil
	})
}

// restoredWithSkip has the topic orders, with two records in the first of two partitions, and then a billion skipped offsets.
// prepare is called before the restore.
func restoredWithSkip(t *testing.T, objects object.Store, prepare func(*watched)) *watched {
	brokers, stop := together(t, metadatamemory.New(), objects)
	w := watch(t, brokers)
	w.create("orders", 2)
	w.produce("orders", 0, 3*time.Hour, 2*time.Hour)
	prepare(w)
	uploaded(t, brokers)
	archived(t, brokers)
	stop()

	o := restore.Options{Store: objects, Say: t.Logf}
	plan, err := restore.Look(t.Context(), o)
	w.must(nil, err)
	w.must(plan.SkipOffsets(t.Context(), o, 1_000_000_000))
	w.must(nil, plan.Carry(t.Context(), o, 0))

	brokers, _ = together(t, metadatamemory.New(), objects, "ack.policy", "quorum")
	return watch(t, brokers)
}

// finishSecondRecord leaves the first one open, which holds the share group's start offset.
func (w *watched) finishSecondRecord(group, topic string) {
	w.t.Helper()
	w.placeShareGroup(group, topic, 0, 0)
	member := client(w.t, w.brokers[0].KafkaAddr(), kgo.ShareGroup(group), kgo.ConsumeTopics(topic), kgo.ShareMaxRecordsStrict())
	defer member.Close()

	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	records := member.PollFetches(ctx).Records()
	if len(records) != 2 {
		w.t.Fatalf("expected two records, found %d", len(records))
	}

	records[1].Ack(kgo.AckAccept)
	w.must(nil, member.FlushAcks(ctx))
}

func TestTheConsoleCountsNoSkippedOffsets(t *testing.T) {
	t.Parallel()
	w := restoredWithSkip(t, memory.New(memory.Options{}), func(w *watched) { w.finishSecondRecord("workers", "orders") })
	w.produce("orders", 0, time.Hour)
	awaitPage(w, "/groups/workers", func(g api.GroupDetail) bool { return g.Records == 2 })

	w.commit("behind", "orders", 1, 0)
	awaitPage(w, "/groups/behind", func(g api.GroupDetail) bool { return len(g.Offsets) == 2 && g.Offsets[0].Unskipped == 3 })
	awaitPage(w, "/groups/behind/reset?topic=orders&to=end", func(r api.Reset) bool { return r.Skipped == 2 && r.Lag == 0 })

	ends, err := w.admin.ListEndOffsets(t.Context(), "orders")
	w.must(nil, err)
	w.must(nil, w.admin.CommitAllOffsets(t.Context(), "behind", ends.Offsets()))
	awaitPage(w, "/groups/behind/reset?topic=orders&to=start", func(r api.Reset) bool { return r.Again == 3 && r.Lag == 3 })
}

func TestTheConsoleShowsNoLagWhileSkipsAreUnknown(t *testing.T) {
	t.Parallel()
	objects := faulty.New(memory.New(memory.Options{}), 1)
	w := restoredWithSkip(t, objects, func(*watched) {})
	w.produce("orders", 0, time.Hour)
	uploaded(t, w.brokers)

	ends, err := w.admin.ListEndOffsets(t.Context(), "orders")
	w.must(nil, err)
	objects.SetHook(func(faulty.Op) error { return object.ErrUnavailable })
	defer objects.SetHook(nil)

	w.commit("behind", "orders", 1, ends["orders"][1].Offset)
	awaitPage(w, "/groups/behind", func(g api.GroupDetail) bool {
		return len(g.Offsets) == 2 && g.Offsets[0].Lag == nil && g.Offsets[1].Lag != nil && len(g.Lags) == 0 && g.Incomplete
	})

	// Another topic's lag is known, and would pass for the total.
	w.create("returns", 1)
	w.produce("returns", 0, 0)
	w.commit("behind", "returns", 0)
	awaitPage(w, "/groups", func(l api.Groups) bool { return l.Total == 1 && l.Groups[0].Records == 1 && l.Groups[0].Incomplete })
	awaitPage(w, "/topics", func(l api.Topics) bool {
		return l.Total == 2 && l.Topics[0].LagsIncomplete && !l.Topics[1].LagsIncomplete
	})

	objects.SetHook(nil)
	awaitPage(w, "/groups/behind", func(g api.GroupDetail) bool { return g.Records == 3 && !g.Incomplete })
	awaitPage(w, "/groups", func(l api.Groups) bool { return l.Total == 1 && l.Groups[0].Records == 3 && !l.Groups[0].Incomplete })
}

func TestTheConsoleShowsTheAgeOfTheOldestPartition(t *testing.T) {
	t.Parallel()
	brokers, _ := together(t, metadatamemory.New(), memory.New(memory.Options{}))
	w := watch(t, brokers)
	w.create("orders", 2)
	w.produce("orders", 0, 0, 0, 0)
	w.produce("orders", 1, 3*time.Hour)
	w.commit("readers", "orders", 0, 0)
	w.placeShareGroup("workers", "orders", 0, 0)

	isOld := func(lags []*api.Lag) bool {
		return len(lags) == 1 && lags[0].Seconds != nil && *lags[0].Seconds >= (3*time.Hour).Seconds()
	}
	for _, group := range []string{"readers", "workers"} {
		// The old partition is on the page of offsets, and then it is not.
		awaitPage(w, "/groups/"+group, func(g api.GroupDetail) bool { return isOld(g.Lags) })
		awaitPage(w, "/groups/"+group+"?limit=1", func(g api.GroupDetail) bool { return len(g.Offsets) == 1 && isOld(g.Lags) })
		awaitPage(w, "/groups?find="+group, func(l api.Groups) bool { return l.Total == 1 && isOld(l.Groups[0].Lags) })
	}
}

// The groups that the broker coordinated would be missing, and the topic look as if nobody read it.
func TestTheConsoleSaysThatAStoppedBrokersLagsAreMissing(t *testing.T) {
	t.Parallel()
	w := watch(t, startBrokers(t, 3, "shard.replicas", "1"))
	w.create("orders", 1)
	awaitPage(w, "/topics/orders", func(topic api.TopicDetail) bool { return !topic.LagsIncomplete })
	awaitPage(w, "/groups", func(l api.Groups) bool { return !l.Partial })
	awaitPage(w, "/transactions", func(l api.Transactions) bool { return !l.Partial })

	// Of so many share groups, some have their coordinator on another broker.
	offsets := kadm.Offsets{}
	offsets.AddOffset("orders", 0, 0, -1)
	for i := range 6 {
		until(t, func() error {
			altered, err := w.admin.AlterShareGroupOffsets(t.Context(), fmt.Sprint("workers-", i), offsets)
			return errors.Join(err, altered.Error())
		})
	}

	// While it is still listed, a request to it fails, which tells the same.
	w.must(nil, w.brokers[2].Close())
	until(t, func() error {
		listed, err := w.admin.ListBrokers(t.Context())
		if len(listed) != 2 {
			return fmt.Errorf("expected two brokers, found %v (%w)", listed, err)
		}
		return nil
	})
	awaitPage(w, "/groups", func(l api.Groups) bool { return l.Partial && len(l.Groups) > 0 && l.Groups[0].Incomplete })
	awaitPage(w, "/transactions", func(l api.Transactions) bool { return l.Partial })
	awaitPage(w, "/topics/orders", func(topic api.TopicDetail) bool { return topic.LagsIncomplete })
}
