package mirror

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata/settings"
)

// faked is a cluster with the empty partition t/0, and with own answers to one kind of request.
func faked(t *testing.T, id string, key kmsg.Key, answer func(kmsg.Request) kmsg.Response, more ...func(*kfake.Cluster)) *cluster {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.ClusterID(id), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	c.ControlKey(key.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		resp := answer(req)
		resp.SetVersion(req.GetVersion())
		return resp, nil, true
	})
	for _, setUp := range more {
		setUp(c)
	}
	cl, err := kgo.NewClient(kgo.SeedBrokers(c.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return newCluster(cl)
}

// The source's log ends at 5, and it has no batch to send.
func TestOnceEndsWhenNothingComes(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var rounds atomic.Int32 // Each asks for the log's start.
	source := faked(t, "source", kmsg.ListOffsets, func(req kmsg.Request) kmsg.Response {
		if req.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Timestamp == -2 {
			rounds.Add(1)
		}

		var p kmsg.ListOffsetsResponseTopicPartition
		if req.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Timestamp == -1 {
			p.Offset = 5
		}
		return &kmsg.ListOffsetsResponse{Topics: []kmsg.ListOffsetsResponseTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsResponseTopicPartition{p}}}}
	})
	topics, err := source.ListTopics(ctx)
	if err != nil {
		t.Fatal(err)
	}
	target := faked(t, "target", kmsg.DescribeConfigs, func(kmsg.Request) kmsg.Response {
		return &kmsg.DescribeConfigsResponse{Resources: []kmsg.DescribeConfigsResponseResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
			Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Name: settings.MirrorOf, Value: new("source/" + topics["t"].ID.String())}},
		}}}
	})
	m := &mirror{source: source, target: target, last: map[place]lastBatch{}, say: voice{out: io.Discard, held: map[string]time.Time{}}}
	if err := m.Topics.Set("t"); err != nil {
		t.Fatal(err)
	}
	if err := m.catchUp(ctx); err == nil || !strings.Contains(err.Error(), "t/0: the source sends nothing for offsets 0 to 4") {
		t.Errorf("it ends with %v", err)
	}
	if found := rounds.Load(); found != 2 {
		t.Errorf("expected a second round, however long the first has taken, found %d", found)
	}
}

// The source never lists its groups, and each round finds a new record.
func TestOnceEndsWithLastingTroubleAlthoughProducersWrite(t *testing.T) {
	t.Parallel()
	source := faked(t, "source", kmsg.ListGroups, func(kmsg.Request) kmsg.Response {
		return &kmsg.ListGroupsResponse{ErrorCode: kerr.RequestTimedOut.Code}
	})
	impatient, err := kgo.NewClient(append(source.raw.Opts(), kgo.RequestRetries(0))...)
	must(t, err)
	defer impatient.Close()

	m := newTestMirror(t, newCluster(impatient), startBroker(t), "t", ".*")
	m.patience = 0

	const most = 10
	var rounds int
	_, err = m.run(t.Context(), false, func(*round) bool {
		must(t, source.raw.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: make([]byte, 10)}).FirstErr())
		rounds++
		return rounds == most
	})
	if err == nil || m.meter.total() == 0 {
		t.Errorf("expected it to copy and then to give up, found %v after %d rounds and %d bytes", err, rounds, m.meter.total())
	}
}

// Each round copies less than producers have added.
func TestOnceEndsWithTheRoundAfterItsFirstBacklog(t *testing.T) {
	owed := backlog{}
	for i, c := range []struct {
		copied                 int64
		grown, compacted, ends bool
		trouble                error
	}{{copied: 5}, {copied: 10}, {copied: 15, grown: true}, {copied: 20, trouble: errUnanswered}, {copied: 25, ends: true}, {copied: 30, compacted: true}} {
		r := &round{grown: c.grown}
		r.pairs = []*pair{{from: log{end: int64(10 + 20*i)}, to: log{end: c.copied}, compacted: c.compacted}}
		r.add(c.trouble, "a group")
		r.catchingUp = owed.update(r.pairs)

		if found := r.hasFirstBacklog(); found != c.ends {
			t.Errorf("round %d: expected %t, found %t", i, c.ends, found)
		}
	}
}

func TestOnceEndsWithAQuietCompactedTopicBesideABusyOne(t *testing.T) {
	r := &round{}
	r.pairs = []*pair{{from: log{end: 10}, to: log{end: 10}, compacted: true}, {from: log{end: 30}, to: log{end: 20}}}

	if !r.hasFirstBacklog() {
		t.Error("expected the run to end, found that it goes on")
	}
}

// A partition can wait for its turn for many rounds, as with --max-rate.
func TestTheBacklogIsLeftUntilEachCopyHasReachedItsFirstEnd(t *testing.T) {
	owed := backlog{}
	for i, round := range []struct {
		copied  [2]int64
		wasLeft bool
	}{{[2]int64{5, 0}, true}, {[2]int64{6, 0}, true}, {[2]int64{6, 5}, true}, {[2]int64{6, 5}, false}} {
		var pairs []*pair
		for n, end := range round.copied {
			from := log{partition: int32(n), end: int64(5 + i)}
			pairs = append(pairs, &pair{from: from, to: log{partition: int32(n), end: end}})
		}

		if found := owed.update(pairs); found != round.wasLeft {
			t.Errorf("round %d: expected %t, found %t", i, round.wasLeft, found)
		}
	}
}

// The copy stays at 2, and the source deletes all that the run has first found.
func TestABacklogThatHasExpiredInTheSourceIsNotLeft(t *testing.T) {
	owed := backlog{}
	for i, round := range []struct {
		start   int64
		wasLeft bool
	}{{0, true}, {4, true}, {5, true}, {5, false}} {
		pairs := []*pair{{from: log{start: round.start, end: 5}, to: log{end: 2}}}

		if found := owed.update(pairs); found != round.wasLeft {
			t.Errorf("round %d: expected %t, found %t", i, round.wasLeft, found)
		}
	}
}

// The source has one record until its first fetch, which fails. From then on it has more than any round can copy.
func TestOnceEndsAlthoughProducersAreFaster(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	const far, most = 1 << 40, 10
	var fetches, rounds atomic.Int32
	fetch := func(req kmsg.Request) kmsg.Response {
		asked := req.(*kmsg.FetchRequest)
		offset := asked.Topics[0].Partitions[0].FetchOffset

		resp := responseWith(asked, append(batchAt(offset, 0, "a"), batchAt(offset+1, 0, "a")...))
		resp.Topics[0].Partitions[0].HighWatermark = far
		if fetches.Add(1) == 1 {
			resp.Topics[0].Partitions[0].ErrorCode = kerr.RequestTimedOut.Code
		}
		return resp
	}

	listOffsets := func(req kmsg.Request) (kmsg.Response, error, bool) {
		var p kmsg.ListOffsetsResponseTopicPartition
		switch isStart := req.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Timestamp == -2; {
		case isStart && rounds.Add(1) == most:
			cancel()
		case !isStart && fetches.Load() == 0:
			p.Offset = 1
		case !isStart:
			p.Offset = far
		}

		topic := kmsg.ListOffsetsResponseTopic{Topic: "t", Partitions: []kmsg.ListOffsetsResponseTopicPartition{p}}
		return &kmsg.ListOffsetsResponse{Version: req.GetVersion(), Topics: []kmsg.ListOffsetsResponseTopic{topic}}, nil, true
	}

	source := faked(t, "source", kmsg.Fetch, fetch, func(c *kfake.Cluster) {
		c.ControlKey(kmsg.ListOffsets.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) {
			c.KeepControl()
			return listOffsets(req)
		})
	})
	m := newTestMirror(t, source, startBroker(t), "t", ".*")
	m.meter.limit = 10_000

	if err := m.catchUp(ctx); err != nil || m.meter.total() == 0 {
		t.Errorf("expected it to copy and then to end, found %v after %d rounds and %d bytes", err, rounds.Load(), m.meter.total())
	}
}

// The survey has found one record. By the time of the fetch the source ends at 9, and compaction may have removed that one.
func TestOnceOwesTheNewerValuesOfKeysThatCompactionHasPassed(t *testing.T) {
	for first, end := range map[int64]int64{0: 1, 4: 9} {
		source := faked(t, "source", kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
			resp := responseWith(req.(*kmsg.FetchRequest), batchAt(first, 0, "a"))
			resp.Topics[0].Partitions[0].HighWatermark = 9
			return resp
		})

		p := &pair{from: log{topic: "t", end: 1}, to: log{topic: "t"}, compacted: true}
		m := newTestMirror(t, source, source, "t", ".*")
		m.favorsBacklog = true

		if m.copyRecords(t.Context(), &survey{pairs: []*pair{p}}, time.Time{}, false); p.from.end != end {
			t.Errorf("with a first record at %d: expected to owe offsets below %d, found %d", first, end, p.from.end)
		}
	}
}

// Partition 0 has stalled within the first backlog. Partition 1 was empty then, and has got a record since.
func TestOncePostponesNewRecordsForOneRoundWhileSomeOfItsBacklogIsLeft(t *testing.T) {
	for stalledAt, postponed := range map[int64]bool{4: true, 5: false} {
		var asked sync.Map
		source := faked(t, "source", kmsg.Fetch, func(req kmsg.Request) kmsg.Response {
			for _, p := range req.(*kmsg.FetchRequest).Topics[0].Partitions {
				asked.Store(p.Partition, true)
			}
			return &kmsg.FetchResponse{}
		})

		s := &survey{}
		for n, ends := range [][2]int64{{stalledAt, 5}, {0, 0}} {
			p := &pair{from: log{topic: "t", partition: int32(n), end: ends[1]}, to: log{topic: "t", partition: int32(n), end: ends[0]}}
			p.last.end = p.to.end
			s.pairs = append(s.pairs, p)
		}

		m := newTestMirror(t, source, source, "t", ".*")
		m.owed, m.favorsBacklog = backlog{}, true
		m.owed.update(s.pairs)

		s.pairs[1].from.end = 1
		m.copyRecords(t.Context(), s, time.Time{}, false)
		if _, fetched := asked.Load(int32(1)); fetched == postponed {
			t.Errorf("at offset %d: expected the new record to be postponed = %t", stalledAt, postponed)
		}

		if s.noteStalled(); strings.Contains(fmt.Sprint(s.first()), "t/1: the source sends nothing") && postponed {
			t.Errorf("expected no trouble with a postponed partition, found %v", s.first())
		}

		s.pairs[1].postponed = false // Each survey makes new pairs.
		m.copyRecords(t.Context(), s, time.Time{}, false)
		if _, fetched := asked.Load(int32(1)); !fetched {
			t.Errorf("at offset %d: expected the next round to ask for the new record", stalledAt)
		}
	}
}
