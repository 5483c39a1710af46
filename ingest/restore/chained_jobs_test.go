package restore

import (
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/partition"
	"thermocline/wal/batch"
)

// chained is a job in another slot that processes the first partition of the others' output.
type chained struct {
	*jobs
	// had has, for each of its own inputs, the last input of job 1 whose output it had read by then.
	had map[int64]int64
}

const chainedJob = 9

func newChained(first *jobs) *chained {
	second := *first
	c := &chained{jobs: &second, had: map[int64]int64{}}
	c.topic, c.groups = first.former.topic("results", 2), newGroups(first.now)
	c.slotShard, c.slotNumber = 2, 6
	c.all = map[int64]*job{chainedJob: {sequences: map[int32]int32{}, wrote: map[int64][]int32{}, input: 1}}

	c.position = func(own *job) (string, int64) {
		var stable, open int64
		for _, b := range first.log(1, first.topic.ID) {
			if !b.IsControl() {
				open = inputOf(b)
				continue
			}

			marker, err := partition.ReadMarker(b)
			first.must(err)
			if marker.Commit {
				c.had[own.input] = open
			}
			stable = b.LastOffset() + 1
		}
		return first.topic.Name, stable
	}
	return c
}

func TestNoResultReturnsOfARecordThatIsWrittenAgain(t *testing.T) {
	results := 0

	for seed := range uint64(200) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			first := newJobs(t, seed)
			second := newChained(first)
			first.cut()

			// A segment must tell that a job writes the partition.
			for range 60 {
				first.step(1)
			}
			first.seal(1)

			for range 200 {
				switch n := first.r.IntN(30); {
				case n == 0:
					first.cut()
				case n < 3:
					first.seal(uint32(n))
				case n < 16:
					first.step(1)
				default:
					second.step(chainedJob)
				}
			}

			plan, err := Look(t.Context(), Options{Store: first.store})
			first.must(err)

			kept := slices.Max(append(first.returned(plan, 0)[1], 0))
			for _, result := range slices.Concat(second.returned(plan, 0)[chainedJob], second.returned(plan, 1)[chainedJob]) {
				results++
				if second.had[result] > kept {
					t.Fatalf("result %d comes of input %d, and the first job goes on after %d", result, second.had[result], kept)
				}
			}
		})
	}

	if results < 1000 {
		t.Errorf("expected most results to return, found %d", results)
	}
}

// inputOf reads the value of a batch that job 1 has written.
func inputOf(b batch.Batch) (input int64) {
	_ = batch.Iterate(b, func(r batch.Record) bool {
		_, _ = fmt.Sscanf(string(r.Value), "1/%d", &input)
		return false
	})
	return input
}

func TestAReaderOfOpenTransactionsDoesNotTakeItsSlotBack(t *testing.T) {
	for seed := range uint64(20) {
		j := newJobs(t, seed)
		for range 40 {
			j.step(1)

			commit := kmsg.NewPtrOffsetCommitRequest()
			commit.Version, commit.Group, commit.Generation = 8, "reader", -1
			end := kmsg.OffsetCommitRequestTopicPartition{Offset: int64(len(j.log(1, j.topic.ID))), LeaderEpoch: -1}
			commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: j.topic.Name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{end}}}
			j.ask(commit, 0)

			j.seal(1)
			j.seal(2)
			j.cut()
		}

		plan, err := Look(t.Context(), Options{Store: j.store})
		j.must(err)

		// A transaction that is being ended is a reason to go back.
		if len(j.all[1].ends) == 0 && len(plan.rewoundTo) > 0 {
			t.Errorf("seed %d: expected the slot as it was last, found it %d checkpoints back", seed, len(plan.rewoundTo))
		}
	}
}

func TestAJobStaysWhereNoCheckpointFitsTheJobBeforeIt(t *testing.T) {
	first := newJobs(t, 1)
	second := newChained(first)

	// The second job is beyond the first one's output in every checkpoint.
	second.position = func(*job) (string, int64) { return first.topic.Name, 1000 }
	for range 4 {
		for range 30 {
			first.step(1)
		}
		for own := second.all[chainedJob]; own.input < first.all[1].input || len(own.ends) > 0; {
			second.step(chainedJob)
		}

		first.seal(1)
		first.seal(2)
		first.cut()
	}

	var warned atomic.Bool
	say := func(format string, _ ...any) {
		warned.CompareAndSwap(false, strings.Contains(format, "may double some results"))
	}
	plan, err := Look(t.Context(), Options{Store: first.store, Say: say})
	first.must(err)

	last := slices.Max(slices.Concat(second.returned(plan, 0)[chainedJob], second.returned(plan, 1)[chainedJob]))
	if expected := second.all[chainedJob].input - 1; last != expected || !warned.Load() {
		t.Errorf("expected a warning and the results up to %d, found %v and %d", expected, warned.Load(), last)
	}
}
