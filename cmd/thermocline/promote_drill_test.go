package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/restore"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// A lost segment may have records of thousands of partitions.
func TestTheDrillIsPatientWithOnePartitionOnly(t *testing.T) {
	t.Parallel()
	c, _, address := controlled(t)

	var fetches atomic.Int64
	c.ControlKey(int16(kmsg.Fetch), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		fetches.Add(1)
		resp := r.ResponseKind().(*kmsg.FetchResponse)
		resp.Topics = []kmsg.FetchResponseTopic{{Partitions: []kmsg.FetchResponseTopicPartition{{ErrorCode: kerr.KafkaStorageError.Code}}}}
		return resp, nil, true
	})

	reader := &drillReader{fetcher: newLeaderFetcher(clientOf(t, address))}
	for number := range int32(2) {
		fetches.Store(0)
		err := reader.read(t.Context(), &restore.Returning{Topic: "seeded", Partition: number, End: 1}, nil, false)
		if retried := fetches.Load() > 1; err == nil || retried != (number == 0) {
			t.Errorf("partition %d: found %d fetches and the error %v", number, fetches.Load(), err)
		}
	}
}

// To a drill that was suspended, a fetch looks as if it had no answer for longer than all patience.
func TestTheDrillRepeatsAFetchThatHasTimedOut(t *testing.T) {
	t.Parallel()
	c, _, address := controlled(t)

	var fetches atomic.Int64
	c.ControlKey(int16(kmsg.Fetch), func(r kmsg.Request) (kmsg.Response, error, bool) {
		if c.KeepControl(); fetches.Add(1) == 1 {
			return nil, nil, true
		}
		serve := func(_ kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) {
			p.RecordBatches = batchAt(0, 0)
		}
		return respondToFetch(r.(*kmsg.FetchRequest), serve), nil, true
	})

	reader := &drillReader{fetcher: newLeaderFetcher(clientOf(t, address))}
	if err := reader.read(t.Context(), &restore.Returning{Topic: "seeded", End: 1}, nil, false); err != nil || fetches.Load() != 2 {
		t.Errorf("expected a second fetch, found %d and the error %v", fetches.Load(), err)
	}
}

// Over a slow link, the broker responds without records until its read has ended.
func TestTheDrillWaitsForASlowStore(t *testing.T) {
	t.Parallel()
	c, _, address := controlled(t)

	const empty = 20

	var fetches atomic.Int64
	c.ControlKey(int16(kmsg.Fetch), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		serve := func(_ kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) {
			if fetches.Add(1) > empty {
				p.RecordBatches = batchAt(0, 0)
			}
		}
		return respondToFetch(r.(*kmsg.FetchRequest), serve), nil, true
	})

	reader := &drillReader{fetcher: newLeaderFetcher(clientOf(t, address))}
	reader.failed.Store(true) // Another partition has lost a segment.
	if err := reader.read(t.Context(), &restore.Returning{Topic: "seeded", End: 1}, nil, false); err != nil {
		t.Errorf("expected the record after %d empty responses, found after %d the error %v", empty, fetches.Load(), err)
	}
}

func TestALostSegmentDoesNotEndTheDrillsWaitForOtherPartitions(t *testing.T) {
	t.Parallel()

	// Partition 0 is lost, and the store delivers partition 1 for the third fetch.
	var fetches atomic.Int64
	c := newWideCluster(t, func(wanted kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) {
		if wanted.Partition == 0 {
			p.ErrorCode = kerr.KafkaStorageError.Code
		} else if fetches.Add(1) >= 3 {
			p.RecordBatches = batchAt(0, 0)
		}
	})

	reader := &drillReader{fetcher: newLeaderFetcher(c.client)}
	reader.failed.Store(true) // It has no patience with errors left.

	lost := reader.read(t.Context(), &restore.Returning{Topic: "wide", End: 1}, nil, false)
	slow := reader.read(t.Context(), &restore.Returning{Topic: "wide", Partition: 1, End: 1}, nil, false)
	if lost == nil || !strings.Contains(lost.Error(), "the store does not respond") || slow != nil {
		t.Errorf("expected only the first partition to fail, found %v and %v", lost, slow)
	}
}

func TestTheDrillsPatienceWithErrorsBeginsAtTheFirstOfARow(t *testing.T) {
	var reader drillReader
	var wait drillWait
	began := time.Now()

	for _, step := range []struct {
		after time.Duration
		err   error
		again bool
	}{
		{0, kerr.KafkaStorageError, true},
		{5 * time.Second, errNotDelivered, true},
		{time.Minute, kerr.KafkaStorageError, true},
		{time.Minute + drillPatience, kerr.KafkaStorageError, false},
	} {
		if again := reader.triesAgain(&wait, step.err, began.Add(step.after)); again != step.again {
			t.Errorf("%v after %v: expected another try: %v", step.err, step.after, step.again)
		}
	}
}

// A fetch of one partition costs a GET for each segment, however little that has of it.
func TestTheDrillFetchesPartitionsTogether(t *testing.T) {
	t.Parallel()

	// Partition 7 fails once, 8 is lost from its second record on, and 9 never gets a turn.
	var failed atomic.Bool
	c := newWideCluster(t, func(wanted kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) {
		switch {
		case wanted.Partition == 7 && !failed.Swap(true), wanted.Partition == 8 && wanted.FetchOffset > 0:
			p.ErrorCode = kerr.KafkaStorageError.Code
		case wanted.Partition != 9:
			p.RecordBatches = batchAt(wanted.FetchOffset, 0)
		}
	})

	var partitions []restore.Returning
	for number := range int32(widePartitions) {
		partitions = append(partitions, restore.Returning{Topic: "wide", Partition: number, End: 3})
	}

	var report drilled
	left := report.readRecords(t.Context(), io.Discard, c.client, partitions)
	if len(left) != 2 || left[0].Partition != 8 || left[0].Start != 1 || left[1].Partition != 9 || report.Records != 3*widePartitions-5 {
		t.Errorf("expected all but 5 records of the partitions 8 and 9, found %d records and %d failures", report.Records, len(left))
	}

	patient := int64(drillPatience/drillAgain) + drillEmptyFetches
	if fetches := c.fetches.Load(); fetches > patient+10 {
		t.Errorf("expected at most %d fetches, found %d", patient+10, fetches)
	}
}

// rehearsalOf has one partition from start to end, of which the offsets from lost on cannot be read.
func rehearsalOf(t *testing.T, copied object.Store, checkpoint uint64, start, lost, end int64) *rehearsal {
	c := newWideCluster(t, func(wanted kmsg.FetchRequestTopicPartition, p *kmsg.FetchResponseTopicPartition) {
		if p.HighWatermark = end; wanted.FetchOffset < start || wanted.FetchOffset >= lost {
			p.ErrorCode = kerr.KafkaStorageError.Code
		} else {
			p.RecordBatches = batchAt(wanted.FetchOffset, 0)
		}
	})

	return &rehearsal{
		plan:       &restore.Plan{Cluster: "drilled", Cut: &format.Cut{Number: checkpoint}},
		partitions: []restore.Returning{{Topic: "wide", Start: start, End: end}},
		copied:     copied, client: c.client, stop: func() error { return nil },
	}
}

func copyWithCheckpoint(t *testing.T, number uint64) object.Store {
	copied := memory.New(memory.Options{})
	body := []byte("checkpoint")
	if err := copied.Put(t.Context(), format.CutKey("drilled", number), bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}); err != nil {
		t.Fatal(err)
	}
	return copied
}

// The drill begins with checkpoint 1, which has six records, and cannot read the third.
func TestTheDrillReadsOnAfterItsCheckpointHasExpired(t *testing.T) {
	t.Parallel()

	for name, test := range map[string]struct {
		// kept is the checkpoint that the copy has afterwards, and newest the one that a second rehearsal gets.
		kept, newest uint64
		start, lost  int64
		records      int64
		problem      string
	}{
		"expired":                 {kept: 2, newest: 2, lost: 9, records: 6},
		"expired, with retention": {kept: 2, newest: 2, start: 4, lost: 9, records: 4},
		"expired and damaged":     {kept: 2, newest: 2, lost: 5, records: 5, problem: "wide/0: offset 5 "},
		"damaged":                 {kept: 1, newest: 2, lost: 9, records: 2, problem: "wide/0: offset 2 "},
		"the newest is lost":      {kept: 0, newest: 0, lost: 9, records: 2, problem: "the copy: it has lost checkpoint 1\nwide/0: offset 2 "},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			copied := copyWithCheckpoint(t, test.kept)

			var report drilled
			run := &drill{report: &report, progress: io.Discard, readRest: func(*rehearsal) error { return nil }}
			run.rehearse = func() (*rehearsal, error) {
				if run.last == nil {
					return rehearsalOf(t, copied, 1, 0, 2, 6), nil
				}
				return rehearsalOf(t, copied, test.newest, test.start, test.lost, 9), nil
			}
			if err := run.readCopy(t.Context()); err != nil {
				t.Fatal(err)
			}

			problems := strings.Join(report.Problems, "\n")
			if report.Records != test.records || report.Partitions != 1 || !strings.HasPrefix(problems, test.problem) || test.problem == "" && problems != "" {
				t.Errorf("expected %d records and the problem %q, found %+v", test.records, test.problem, report)
			}
		})
	}
}

// The rehearsals get the checkpoints 1, 2 and so on. A table fails in those up to damaged.
func TestTheDrillBlamesNoTableThatHasExpiredWithItsCheckpoint(t *testing.T) {
	t.Parallel()

	for name, test := range map[string]struct {
		kept, damaged uint64
		// fails is "plan", "start" or "read" for an error at that step. Otherwise the table is a problem.
		fails    string
		problems string
		err      error
	}{
		"expired":                      {kept: 2, damaged: 1, problems: "old"},
		"expired while it was read":    {kept: 2, damaged: 1, fails: "read", problems: "old"},
		"expired while it was planned": {kept: 2, damaged: 1, fails: "plan", problems: "old"},
		"suspended during its start":   {kept: 2, damaged: 1, fails: "start", problems: "old"},
		"damaged":                      {kept: 1, damaged: 1, problems: "old, table 1"},
		"expired and damaged":          {kept: 2, damaged: 2, problems: "old, table 2"},
		"damaged, and ever expiring":   {kept: 99, damaged: 99, problems: "old, table 4"},
		"never read":                   {kept: 2, damaged: 99, fails: "read", problems: "old", err: object.ErrNotFound},
		"never planned":                {kept: 2, damaged: 99, fails: "plan", problems: "old", err: object.ErrNotFound},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			copied := copyWithCheckpoint(t, test.kept)
			report := drilled{Problems: []string{"old"}}

			var checkpoint uint64
			run := &drill{report: &report, progress: io.Discard}
			run.rehearse = func() (*rehearsal, error) {
				err := map[string]error{"plan": object.ErrNotFound, "start": context.DeadlineExceeded}[test.fails]
				if checkpoint++; checkpoint <= test.damaged && err != nil {
					return nil, err
				}
				return rehearsalOf(t, copied, checkpoint, 0, 6, 6), nil
			}
			run.readRest = func(*rehearsal) error {
				if checkpoint <= test.damaged && test.fails == "read" {
					return object.ErrNotFound
				}
				if checkpoint <= test.damaged {
					report.Problems = append(report.Problems, fmt.Sprint("table ", checkpoint))
				}
				return nil
			}

			err := run.readCopy(t.Context())
			if !errors.Is(err, test.err) || strings.Join(report.Problems, ", ") != test.problems || err == nil && report.Records != 6 {
				t.Errorf("expected the problems %q and the error %v, found %+v and %v", test.problems, test.err, report, err)
			}
		})
	}
}

func withOutlivingTable(name string) *metadata.Topic {
	return &metadata.Topic{Name: name, Config: map[string]string{settings.TableValues: "text", settings.TableRetention: "-1"}}
}

// The copy has no table at all.
func TestTheDrillMissesTheTableOfATopicOfWhichAnyPartitionIsTrimmed(t *testing.T) {
	topics := []*metadata.Topic{{Name: "plain"}, withOutlivingTable("new"), withOutlivingTable("trimmed")}
	partitions := []restore.Returning{{Topic: "plain", Start: 1}, {Topic: "new"}, {Topic: "trimmed", Start: 1}, {Topic: "trimmed", Partition: 1}}

	var d drilled
	d.Cluster = "c"
	d.readTables(t.Context(), memory.New(memory.Options{}), topics, partitions)

	if d.Tables != 1 || len(d.Problems) != 1 || !strings.HasPrefix(d.Problems[0], "the table of trimmed: ") {
		t.Errorf("expected only the table of trimmed, found %d and %q", d.Tables, d.Problems)
	}
}

// The time is simulated.
func TestTheDrillReadsTheTablesOfADistantStoreSideBySide(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const count, latency = 160, 100 * time.Millisecond

		var topics []*metadata.Topic
		for n := range count {
			topics = append(topics, withOutlivingTable(fmt.Sprint("rows", n)))
		}
		distant := faulty.New(memory.New(memory.Options{}), 1)
		distant.SetLink(faulty.Link{FirstByte: latency})

		var d drilled
		d.Cluster = "c"
		began := time.Now()
		d.readTables(t.Context(), distant, topics, nil)

		if took := time.Since(began); took >= count*latency || len(d.Problems) > 0 {
			t.Errorf("expected less than one request's time for each table, found %v and %d problems", took, len(d.Problems))
		}
	})
}
