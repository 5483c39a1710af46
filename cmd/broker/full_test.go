package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/ingest/restore"
	"thermocline/ingest/upkeep"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

func refusePuts(op faulty.Op) error {
	if op.Kind == object.OpPut {
		return object.NewError("put", op.Key, object.ErrFull, nil)
	}
	return nil
}

// remarked returns a check that all brokers make a remark, or that none does.
func remarked(brokers []*Broker, text string, want bool) func() error {
	return func() error {
		for _, b := range brokers {
			if said := strings.Join(b.observed.Remarks(), "\n"); strings.Contains(said, text) != want {
				return fmt.Errorf("broker %d: expected %q to be said: %v, found %q", b.id, text, want, said)
			}
		}
		return nil
	}
}

// segmentsOf waits until the store has n segments of the brokers' cluster.
func segmentsOf(t *testing.T, brokers []*Broker, n int) {
	t.Helper()
	until(t, func() error {
		found := 0
		prefix := format.Prefix(brokers[0].view.Cluster().Info.ID, format.KindSegment)
		if err := brokers[0].cold.List(t.Context(), prefix, "", func(object.Info) bool { found++; return true }); err != nil || found != n {
			return errors.Join(fmt.Errorf("expected %d segments, found %d", n, found), err)
		}
		return nil
	})
}

// gapsIn lists the topics of which a restore would miss records.
func gapsIn(ctx context.Context, store object.Store) ([]string, error) {
	plan, err := restore.Look(ctx, restore.Options{Store: store, Say: func(string, ...any) {}})
	if err != nil {
		return nil, err
	}
	var topics []string
	for _, g := range plan.Gaps {
		topics = append(topics, g.Topic)
	}
	slices.Sort(topics)
	return slices.Compact(topics), nil
}

// Every shard has dead segments between live ones, in a run and behind it, when the bucket is full.
func TestRemovingRecordsMakesRoomInAFullBucket(t *testing.T) {
	t.Parallel() // mostly waiting
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	objects := faulty.New(memory.New(memory.Options{}), 1)
	brokers, _ := together(t, metadatamemory.New(), objects, "tiering.delete.delay.ms", "1s", "log.retention.check.interval.ms", "200ms")
	admin := kadm.NewClient(client(t, brokers[0].KafkaAddr()))
	_, err := admin.CreateTopics(ctx, 3, -1, nil, "deleted", "expired", "kept")
	var kept []string
	rounds := func(n int, topics ...string) {
		for i := range n {
			for _, topic := range topics {
				if values := write(ctx, t, brokers[0], topic, 3, 1, fmt.Sprint(i)); topic == "kept" {
					kept = append(kept, values...)
				}
				uploaded(t, brokers)
			}
		}
	}
	rounds(4, "deleted", "expired", "kept")
	archived(t, brokers)
	objects.SetHook(refusePuts)
	_, notDeleted := admin.DeleteTopic(ctx, "deleted")
	until(t, remarked(brokers, "the bucket is full", true))
	segmentsOf(t, brokers, 24)
	_, notAltered := admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: new("1")}}, "expired")
	if err := errors.Join(err, notDeleted, notAltered); err != nil {
		t.Fatal(err)
	}
	segmentsOf(t, brokers, 12)
	read(ctx, t, brokers[0], "kept", kept)
	if gaps, err := gapsIn(ctx, objects); err != nil || !slices.Equal(gaps, []string{"deleted", "expired"}) {
		t.Errorf("expected a restore to name gaps in the removed records alone, found %q, %v", gaps, err)
	}
	for _, b := range brokers {
		for _, r := range b.replicas.Led() {
			if found, err := b.upkeep.Scrub(ctx, r, upkeep.Wish{DryRun: true}); err != nil || found.Damaged > 0 {
				t.Errorf("shard %d: expected a scrub to miss nothing, found %+v, %v", r.ID, found.Damage, err)
			}
		}
	}

	objects.SetHook(nil)
	rounds(7, "kept")
	until(t, func() error {
		for _, r := range brokers[0].replicas.All() {
			if m := r.State().Manifest(); len(m.Runs) != 2 {
				return fmt.Errorf("shard %d: expected a second run, over the dropped segments, found %d", r.ID, len(m.Runs))
			}
		}
		if gaps, err := gapsIn(ctx, objects); err != nil || len(gaps) > 0 {
			return errors.Join(fmt.Errorf("a restore has gaps in %q", gaps), err)
		}
		return nil
	})
	read(ctx, t, brokers[1], "kept", kept)
	until(t, remarked(brokers, "the bucket is full", false))
}
