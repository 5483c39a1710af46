package main

import (
	"bytes"
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/wal/batch"
)

const abortedProducer = 7

func plainAt(offset int64) batch.Batch {
	return batch.NewBuilder(batch.BuilderOptions{BaseOffset: offset}).Add(1, nil, []byte("plain")).Build()
}

// abortedAt is a record of a transaction that was aborted without a marker.
func abortedAt(offset int64) batch.Batch {
	o := batch.BuilderOptions{BaseOffset: offset, Transactional: true, Producer: &batch.Producer{ID: abortedProducer}}
	return batch.NewBuilder(o).Add(1, nil, []byte("aborted")).Build()
}

func clientOf(t *testing.T, address string) *kgo.Client {
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

// clusterOf serves one batch for each offset. The first fetch of the second one has the log trimmed to an offset, unless that is 0.
func clusterOf(t *testing.T, trimTo int64, batches ...batch.Batch) (address string) {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	address = c.ListenAddrs()[0]
	mustCLI(t, strings.Repeat("x\n", len(batches)), "produce", "t", "-b", address)

	client := clientOf(t, address)
	start, end := int64(0), int64(len(batches))
	c.ControlKey(int16(kmsg.Fetch), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		req := r.(*kmsg.FetchRequest)
		if len(req.Topics) == 0 || req.Topics[0].Partitions[0].FetchOffset >= end {
			return nil, nil, false
		}

		offset := req.Topics[0].Partitions[0].FetchOffset
		if offset == 1 && start < trimTo {
			start = trimTo
			c.SleepControl(func() {
				if _, err := kadm.NewClient(client).DeleteRecords(t.Context(), kadm.Offsets{"t": {0: {Topic: "t", At: trimTo}}}); err != nil {
					t.Error(err)
				}
			})
		}

		p := kmsg.NewFetchResponseTopicPartition()
		p.LogStartOffset, p.HighWatermark, p.LastStableOffset, p.RecordBatches = start, end, end, batches[offset]
		if offset < start {
			p.ErrorCode, p.RecordBatches = kerr.OffsetOutOfRange.Code, nil
		}
		if req.IsolationLevel == 1 {
			p.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{{ProducerID: abortedProducer, FirstOffset: 1}}
		}

		resp := req.ResponseKind().(*kmsg.FetchResponse)
		resp.Topics = []kmsg.FetchResponseTopic{{Topic: "t", TopicID: req.Topics[0].TopicID, Partitions: []kmsg.FetchResponseTopicPartition{p}}}
		return resp, nil, true
	})
	return address
}

// consumeWithin interrupts a command that does not end.
func consumeWithin(t *testing.T, args ...string) (out, said string, err error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	cmd, stdout, stderr := root(), &bytes.Buffer{}, &bytes.Buffer{}
	cmd.SetOut(stdout)
	cmd.SetErr(stderr)
	cmd.SetArgs(append([]string{"consume"}, args...))
	err = cmd.ExecuteContext(ctx)
	return stdout.String(), stderr.String(), err
}

// Else a producer of any partition would keep the reader from ending.
func TestRecordsBeyondTheEndDoNotPutTheLookOff(t *testing.T) {
	const end = 5
	for offset, putsOff := range map[int64]bool{end - 1: true, end: false} {
		fetches := kgo.Fetches{{Topics: []kgo.FetchTopic{{Partitions: []kgo.FetchPartition{{Records: []*kgo.Record{{Offset: offset}}}}}}}}

		var e emptyEnds
		if e.noteRecords(fetches, func(partitionOf) int64 { return end }); e.due.IsZero() == putsOff {
			t.Errorf("offset %d: expected the look to be put off: %v, found %v", offset, putsOff, e.due)
		}
	}
}

func TestLooksThatFindRecordsBecomeRare(t *testing.T) {
	e := (&consumeOptions{untilEnd: true}).emptyEnds(clientOf(t, clusterOf(t, 0, plainAt(0))))
	unread := func() map[partitionOf]span { return map[partitionOf]span{{"t", 0}: {end: 1}} }
	for range 20 {
		e.due = time.Time{}
		if ended := e.among(t.Context(), unread); len(ended) > 0 {
			t.Fatalf("expected no end before the record, found %v", ended)
		}
	}

	if e.pause != maxEndsPause {
		t.Errorf("expected a pause of %v, found %v", maxEndsPause, e.pause)
	}
}

func TestReadingEndsWhereNothingIsLeftAndNamesWhatWasDeleted(t *testing.T) {
	const deleted = "t/0: offsets 1 to 1 were deleted before they could be read"
	cases := map[string]struct {
		isolation string
		trimTo    int64
		rest      []batch.Batch
		records   int
	}{
		"aborted without a marker":  {readCommitted, 0, []batch.Batch{abortedAt(1), abortedAt(2)}, 1},
		"compacted away":            {readUncommitted, 0, []batch.Batch{batch.Gap(1, 2, 0)}, 1},
		"trimmed into aborted ones": {readCommitted, 2, []batch.Batch{abortedAt(1), abortedAt(2)}, 1},
		"trimmed before a record":   {readUncommitted, 2, []batch.Batch{plainAt(1), plainAt(2)}, 2},
	}

	for name, c := range cases {
		for _, group := range [][]string{nil, {"--group", "g"}} {
			t.Run(name+strings.Join(group, " "), func(t *testing.T) {
				t.Parallel()
				address := clusterOf(t, c.trimTo, append([]batch.Batch{plainAt(0)}, c.rest...)...)
				out, said, err := consumeWithin(t, append([]string{"t", "-b", address, "--until-end", "--quiet", "--isolation", c.isolation}, group...)...)
				if err != nil || out != strings.Repeat("plain\n", c.records) {
					t.Errorf("expected %d records, found %q: %v", c.records, out, err)
				}

				want := int(min(c.trimTo, 1))
				if strings.Count(said, deleted) != want || strings.Count(said, "deleted") != want {
					t.Errorf("expected %q %d times, found %q", deleted, want, said)
				}

				if group == nil {
					return
				}
				end := int64(1 + len(c.rest))
				committed, err := kadm.NewClient(clientOf(t, address)).FetchOffsets(t.Context(), "g")
				if got, _ := committed.Lookup("t", 0); err != nil || got.At != end {
					t.Errorf("expected the group to go on at %d, found %d: %v", end, got.At, err)
				}
			})
		}
	}
}

// endsAt looks at once whether the offsets from 1 up to an end are empty.
func endsAt(ctx context.Context, e *emptyEnds, end int64) bool {
	e.due = time.Time{}
	unread := map[partitionOf]span{{"t", 0}: {start: 1, end: end}}
	return len(e.among(ctx, func() map[partitionOf]span { return unread })) > 0
}

// A slow store makes the reader look, too. It would then end well without its last records.
func TestReadingDoesNotEndBeforeRecordsThatAreLate(t *testing.T) {
	for name, c := range map[string]struct {
		isolation string
		trimTo    int64
		rest      []batch.Batch
	}{
		"a record":                      {readUncommitted, 0, []batch.Batch{plainAt(1)}},
		"a record behind aborted ones":  {readCommitted, 0, []batch.Batch{abortedAt(1), plainAt(2)}},
		"an aborted one that is wanted": {readUncommitted, 0, []batch.Batch{abortedAt(1)}},
		"a fetch that fails":            {readUncommitted, 2, []batch.Batch{plainAt(1)}},
	} {
		address := clusterOf(t, c.trimTo, append([]batch.Batch{plainAt(0)}, c.rest...)...)
		o := consumeOptions{untilEnd: true, isolation: c.isolation}
		if endsAt(t.Context(), o.emptyEnds(clientOf(t, address)), int64(1+len(c.rest))) {
			t.Errorf("%s: expected the partition to be read on, found it ended", name)
		}
	}
}

// Else the reader would never get past more empty offsets than one look has time for.
func TestEmptyOffsetsAreNotLookedAtTwice(t *testing.T) {
	o := consumeOptions{untilEnd: true, isolation: readCommitted}
	e := o.emptyEnds(clientOf(t, clusterOf(t, 0, plainAt(0), abortedAt(1), abortedAt(2))))

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for !endsAt(ctx, e, 3) {
		if ctx.Err() != nil {
			t.Fatal("the end was never found")
		}
	}

	if cancel(); !endsAt(ctx, e, 3) {
		t.Error("expected the end to be known without a fetch")
	}
}

func TestOnlyDeletedOffsetsThatWereWantedAreNamed(t *testing.T) {
	const fetched, logStart = 9, 6
	for name, c := range map[string]struct {
		span span
		read []int64
		want string
	}{
		"compacted behind the log's start": {span{start: 2, end: 10}, nil, "offsets 2 to 5 "},
		"deleted beyond the end":           {span{start: 2, end: 4}, nil, "offsets 2 to 3 "},
		"deleted before --from":            {span{start: 2, end: -1, skip: 4}, nil, "offsets 4 to 5 "},
		"deleted after they were read":     {span{start: 2, end: -1}, []int64{2, 3, 4}, "offsets 5 to 5 "},
	} {
		var said bytes.Buffer
		plan := &consumePlan{spans: map[int32]*span{0: &c.span}, warn: notices(&said, false)}
		for _, offset := range c.read {
			plan.take(&kgo.Record{Offset: offset})
		}

		got := kgo.FetchPartition{LogStartOffset: logStart, Records: []*kgo.Record{{Offset: fetched}}}
		plan.warn.overtaken(kgo.Fetches{{Topics: []kgo.FetchTopic{{Topic: "t", Partitions: []kgo.FetchPartition{got}}}}}, plan.unread)
		if !strings.Contains(said.String(), c.want) {
			t.Errorf("%s: expected %q, found %q", name, c.want, &said)
		}
	}
}

// A restore gives up the records that were not uploaded.
func TestReadingFailsIfTheLogNowEndsBeforeItsEnd(t *testing.T) {
	for _, group := range [][]string{nil, {"--group", "g"}} {
		t.Run(strings.Join(group, " "), func(t *testing.T) {
			t.Parallel()
			c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			address := c.ListenAddrs()[0]
			mustCLI(t, "x\n", "produce", "t", "-b", address)
			endsLaterUntilFetched(c, 5)

			out, _, err := consumeWithin(t, append([]string{"t", "-b", address, "--until-end"}, group...)...)
			if out != "x\n" || err == nil || !strings.Contains(err.Error(), "up to offset 5, found that the log now ends at 1") {
				t.Errorf("expected the record and an error that names both ends, found %q: %v", out, err)
			}
		})
	}
}

// endsLaterUntilFetched has the cluster's only partition claim an end until its first fetch.
func endsLaterUntilFetched(c *kfake.Cluster, end int64) {
	fetched := false
	c.Control(func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		fetched = fetched || r.Key() == int16(kmsg.Fetch)

		req, ok := r.(*kmsg.ListOffsetsRequest)
		if !ok || fetched || req.Topics[0].Partitions[0].Timestamp != -1 {
			return nil, nil, false
		}
		return listedOffset(req, end, 0), nil, true
	})
}

// A slow store makes the reader look, too, and a broker may fail to tell the end.
func TestALookAsksOnceForTheEndAndOnlyAnEarlierOneFails(t *testing.T) {
	const end = 5
	for name, c := range map[string]struct {
		offset int64
		code   int16
		fails  bool
	}{
		"an earlier end": {end - 1, 0, true},
		"the same end":   {end, 0, false},
		"an error":       {-1, kerr.UnknownServerError.Code, false},
	} {
		cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cluster.Close)

		var asked atomic.Int64
		cluster.ControlKey(int16(kmsg.ListOffsets), func(r kmsg.Request) (kmsg.Response, error, bool) {
			cluster.KeepControl()
			asked.Add(1)
			return listedOffset(r, c.offset, c.code), nil, true
		})

		e := (&consumeOptions{untilEnd: true}).emptyEnds(clientOf(t, cluster.ListenAddrs()[0]))
		e.looked = true
		unread := func() map[partitionOf]span { return map[partitionOf]span{{"t", 0}: {end: end}} }

		if err := e.shortened(t.Context(), unread); (err != nil) != c.fails {
			t.Errorf("%s: expected a failure: %v, found %v", name, c.fails, err)
		}
		if err := e.shortened(t.Context(), unread); err != nil || asked.Load() != 1 {
			t.Errorf("%s: expected one request until the next look, found %d: %v", name, asked.Load(), err)
		}
	}
}

// listedOffset is the response for the cluster's only partition.
func listedOffset(req kmsg.Request, offset int64, code int16) kmsg.Response {
	p := kmsg.NewListOffsetsResponseTopicPartition()
	p.Offset, p.ErrorCode = offset, code
	resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
	resp.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsResponseTopicPartition{p}}}
	return resp
}
