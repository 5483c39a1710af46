//go:build kafkatools

package faults_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/kafka"
	"thermocline/localstack/processes"
)

var (
	firstMirrorSeed = flag.Uint64("mirror.first", uint64(time.Now().Unix()%1_000_000), "the first seed of TestMirrorWithRandomPauses")
	mirrorSeeds     = flag.Uint64("mirror.seeds", 12, "how many seeds it runs")
)

// TestMirrorWithRandomPauses stops and starts a mirror while Kafka compacts and deletes, transactions end, groups are
// set back and topics are made anew. After the cut-over each group must get here what it would have got from Kafka.
// The cut-over may refuse, but its cause must be true, and its remedy must help.
//
// A seed fixes the steps. How far the mirror and Kafka's cleaner get between two of them is up to the machine.
func TestMirrorWithRandomPauses(t *testing.T) {
	cache, err := os.UserCacheDir()
	must(t, err)
	libs, err := kafka.Jars(t.Context(), filepath.Join(cache, "thermocline"))
	must(t, err)

	to, ctx := cluster(t, map[string]string{
		"cluster.brokers": "1", "shard.replicas": "1", "shards.per.broker": "1",
		"log.retention.check.interval.ms": "200", "log.cleaner.backoff.ms": "200",
	}, func(o *processes.Options) { o.Brokers = 1 })

	from, err := kafka.Start(ctx, kafka.Options{Libs: libs, Dir: t.TempDir(), Nodes: 1, Heap: "512m", Quick: true, Settings: map[string]string{
		"log.cleaner.backoff.ms": "50", "log.cleaner.dedupe.buffer.size": "2097152", "log.index.size.max.bytes": "4096",
		"log.retention.check.interval.ms": "100", "log.initial.task.delay.ms": "0", "log.segment.delete.delay.ms": "1000",
		"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1", "auto.create.topics.enable": "false",
	}})
	must(t, err)
	t.Cleanup(func() { must(t, from.Close()) })

	source := newMigration(t, ctx, from.Bootstrap(), to.Bootstrap()).source
	must(t, faults.Until(ctx, "Kafka's group coordinator runs", func() error {
		_, err := source.FetchOffsets(ctx, "any")
		return err
	}))

	for n := range *mirrorSeeds {
		seed := *firstMirrorSeed + n
		t.Run(fmt.Sprint("SEED=", seed), func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
			defer cancel()

			s := newStory(newMigration(t, ctx, from.Bootstrap(), to.Bootstrap()), seed)
			s.cleanerCheckpoint = filepath.Join(from.LogDir(0), "cleaner-offset-checkpoint")
			s.tell()
			s.cutOver()
			s.checkSizes()
			s.compareGroups(false)
			s.awaitUpkeep()
			s.compareGroups(true)
			s.deleteTopics()
		})
	}
}

// cutOver follows the remedies of refusals until the cut-over succeeds.
func (s *story) cutOver() {
	// A producer runs until the cut-over says that it waits.
	running := s.runningProducer(s.witness)
	rewindsLate := s.rng.IntN(4) == 0

	const mostAttempts = 10
	for range mostAttempts {
		s.awaitKafkaAtRest()

		stopped, rewound := false, false
		out, err := s.watchCutOver(func() {
			if running == nil {
				return
			}
			if rewindsLate {
				s.rewindAll()
			}
			must(s.t, running.EndTransaction(s.ctx, kgo.TryCommit))
			running, stopped, rewound = nil, true, rewindsLate
		}, s.choice("--quiet-for=500ms")...)
		s.t.Logf("mirror --cut-over:\n%s", out)

		switch {
		case err == nil && running != nil:
			s.t.Fatal("the cut-over did not wait for a producer")
		case err == nil:
			return
		case stopped && !rewound:
			s.t.Fatal("the cut-over refused only after the clients were stopped")
		}
		s.followRemedies(out)
	}
	s.t.Fatalf("the cut-over still refuses after %d remedies", mostAttempts)
}

// choice adds to a command's arguments that it is about this story alone.
func (s *story) choice(args ...string) []string {
	return append(args, "--topics", s.prefix+".*", "--groups", s.prefix+".*")
}

// awaitKafkaAtRest waits until Kafka's retention has deleted all that it is going to.
func (s *story) awaitKafkaAtRest() {
	var before string
	var since time.Time
	must(s.t, faults.Until(s.ctx, "Kafka's log starts rest", func() error {
		starts, err := s.source.ListStartOffsets(s.ctx, s.topicNames()...)
		if now := fmt.Sprint(starts); now != before {
			before, since = now, time.Now()
		}
		if time.Since(since) < time.Second {
			return errors.New("they have just moved")
		}
		return err
	}))
}

// awaitUpkeep waits until retention and compaction have run in the target.
func (s *story) awaitUpkeep() {
	must(s.t, faults.Until(s.ctx, "retention has run", func() error {
		if start, _ := s.bounds(s.target, s.witness, 0); start == 0 {
			return errors.New("the expired record of the witness is still there")
		}
		return nil
	}))

	for _, topic := range s.topics {
		if !topic.compacted {
			continue
		}

		// This has the newest records uploaded and compacted too.
		s.set(s.target, topic.name, "max.compaction.lag.ms", "1")
		for p := range topic.partitions {
			must(s.t, faults.Until(s.ctx, "compaction has run", func() error {
				records := s.consume(s.target, topic.name, p, -1, kgo.ReadUncommitted())
				seen := map[string]bool{}
				for _, r := range records {
					if seen[string(r.Key)] || s.wasAborted(r) {
						return fmt.Errorf("%s/%d still has %s", topic.name, p, describeRecord(r))
					}
					seen[string(r.Key)] = true
				}
				return nil
			}))
		}
	}
}

// checkSizes fails if retention.bytes may delete what a group has yet to read. Whether it does depends on
// which batches have been uploaded together, so reading alone would seldom show it.
func (s *story) checkSizes() {
	for _, topic := range s.topics {
		for p := range topic.partitions {
			for _, group := range s.groups {
				if !topic.bySize || s.offset(s.source, group, topic.name, p) < 0 {
					continue
				}

				if bytes := sizeHere(s.nextUnread(group, topic.name, p)); bytes >= storyBytes {
					s.t.Fatalf("%s in %s/%d: expected less than %d bytes after its next batch, found %d", group, topic.name, p, storyBytes, bytes)
				}
			}
		}
	}
}

// compareGroups reads both clusters as each group would, and as one that is new.
func (s *story) compareGroups(upkeepDone bool) {
	levels := map[string]kgo.IsolationLevel{"read_committed": kgo.ReadCommitted(), "read_uncommitted": kgo.ReadUncommitted()}

	for _, topic := range s.topics {
		for p := range topic.partitions {
			for _, group := range append(slices.Clone(s.groups), s.prefix+"newcomer") {
				theirs, ours := s.offset(s.source, group, topic.name, p), s.offset(s.target, group, topic.name, p)
				if theirs < 0 { // Without an offset, a group is owed only what the topic's limits keep.
					theirs = s.firstOwed(topic, p)
					ours = max(ours, theirs)
				}

				for name, level := range levels {
					// Which aborted records such a consumer sees depends on how far each cluster has compacted.
					if topic.compacted && level == kgo.ReadUncommitted() && !upkeepDone {
						continue
					}

					expected := s.outcome(topic, s.consume(s.source, topic.name, p, theirs, level), true)
					found := s.outcome(topic, s.consume(s.target, topic.name, p, ours, level), false)
					if !slices.Equal(expected, found) {
						s.t.Fatalf("%s in %s/%d, %s, after retention and compaction: %t\nfrom Kafka, at offset %d: %v\nhere, at offset %d: %v",
							group, topic.name, p, name, upkeepDone, theirs, expected, ours, found)
					}
				}
			}
		}
	}

	listed, err := s.target.ListTopics(s.ctx)
	must(s.t, err)
	here := slices.DeleteFunc(listed.Names(), func(name string) bool { return !strings.HasPrefix(name, s.prefix) })
	if !slices.Equal(here, s.topicNames()) {
		s.t.Fatalf("expected the topics %v, found %v", s.topicNames(), here)
	}
}

// outcome is what an application makes of records: all of them, or the live keys of a compacted topic.
func (s *story) outcome(topic *storyTopic, records []*kgo.Record, fromKafka bool) (lines []string) {
	if !topic.compacted {
		for _, r := range records {
			lines = append(lines, describeRecord(r))
		}
		return lines
	}

	live := map[string]string{}
	for _, r := range records {
		switch {
		case s.wasAborted(r) && fromKafka: // its cleaner has yet to come
		case s.wasAborted(r):
			lines = append(lines, "aborted "+describeRecord(r))
		case r.Value == nil:
			delete(live, string(r.Key))
		default:
			live[string(r.Key)] = describeRecord(r)
		}
	}
	return append(lines, slices.Sorted(maps.Values(live))...)
}

func describeRecord(r *kgo.Record) string {
	return fmt.Sprintf("%d:%s=%.8s@%d", r.Offset, r.Key, r.Value, r.Timestamp.UnixMilli())
}

// deleteTopics keeps the clusters small, however many seeds run.
func (s *story) deleteTopics() {
	for _, in := range []*kadm.Client{s.source, s.target} {
		deleted, err := in.DeleteTopics(s.ctx, s.topicNames()...)
		must(s.t, errors.Join(err, deleted.Error()))
	}
}

func pick[T any](rng *rand.Rand, among ...T) T { return among[rng.IntN(len(among))] }
