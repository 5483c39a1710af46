package ingest

import (
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/metadata"
	"thermocline/wal/batch"
)

// Lists take no right, and every coordinator works through their filters.
func TestHostileFiltersAreRefused(t *testing.T) {
	eve := startGuarded(t).as("eve")
	// The first is an expression by itself, and none between anchors.
	for _, pattern := range []string{`\Q`, `a)|(b`, strings.Repeat(`.{1000}`, 500)} {
		req := &kmsg.ListTransactionsRequest{Version: 2, TransactionalIDPattern: &pattern}
		if k := refusalIn(ask[kmsg.Response](eve, req)); k != kerr.InvalidRegularExpression {
			t.Errorf("pattern %.20q: %v", pattern, k)
		}
	}
	names := make([]string, maxFilterNames+1)
	for i, req := range []kmsg.Request{
		&kmsg.ListGroupsRequest{Version: 5, StatesFilter: names},
		&kmsg.ListGroupsRequest{Version: 5, TypesFilter: names},
		&kmsg.ListTransactionsRequest{StateFilters: names},
		&kmsg.ListTransactionsRequest{ProducerIDFilters: make([]int64, maxFilterProducers+1)},
	} {
		if k := refusalIn(ask[kmsg.Response](eve, req)); k != kerr.InvalidRequest {
			t.Errorf("filter %d: %v", i, k)
		}
	}
}

func liveBytes() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // pools are emptied by the second
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// The answer to a produce is made from its request, when its turn has come.
func TestAnswersBehindAPollKeepNoRecords(t *testing.T) {
	s := startGuarded(t)
	poll := fetchRequest(12, s.row, 0)
	poll.MaxWaitMillis, poll.MinBytes = 300_000, 1<<30
	s.admin.Send(poll)
	before := liveBytes()
	for i := range 8 {
		s.admin.Send(&kmsg.ProduceRequest{Version: 9, Acks: 1, Topics: []kmsg.ProduceRequestTopic{
			{Topic: "orders", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: make([]byte, 8<<20)}}},
		}})
		if grown := liveBytes() - before; grown > 40<<20 {
			t.Fatalf("%d refused batches keep %d MiB", i+1, grown>>20)
		}
	}
}

func TestMarkersOfOneRequestAreBounded(t *testing.T) {
	s := startGuarded(t)
	half := kmsg.WriteTxnMarkersRequestMarker{Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: "orders", Partitions: make([]int32, maxMarkers/2+1)}}}
	s.admin.Send(&kmsg.WriteTxnMarkersRequest{Version: 1, Markers: []kmsg.WriteTxnMarkersRequestMarker{half, half}})
	eventually(t, "the connection is closed", func() bool { return s.Stats().ClosedOnError == 1 })
}

// An expression within all bounds takes a tenth of a second for one long transactional id.
func TestAPatternIsNotMatchedForHours(t *testing.T) {
	var late atomic.Int64
	s := startServer(t, newFakeCluster(2), func(c *Config) { // each look at the clock finds it a second later
		c.Now = func() time.Time { return time.Now().Add(time.Duration(late.Add(1)) * time.Second) }
	})
	w := dial(t, s.addr)
	for i := range 20 {
		newProducer(w, strings.Repeat("a", 100+i))
	}
	req := &kmsg.ListTransactionsRequest{Version: 2, DurationFilterMillis: -1, TransactionalIDPattern: new(`(?:.*a){100}`)}
	if resp := ask[*kmsg.ListTransactionsResponse](w, req); resp.ErrorCode != kerr.InvalidRegularExpression.Code || len(resp.TransactionStates) > 0 {
		t.Errorf("error %d, and %d ids", resp.ErrorCode, len(resp.TransactionStates))
	}
}

// A connection remembers refused batches by their topic's name.
func TestRefusalsKeepNoLongNames(t *testing.T) {
	s := startGuarded(t)
	p, before := &producerOf{w: s.admin, sequence: map[int32]int32{}}, liveBytes()
	for i := range int32(16) {
		p.produce(9, &metadata.Topic{Name: strings.Repeat("x", 4<<20)}, i)
	}
	if grown := liveBytes() - before; grown > 40<<20 {
		t.Errorf("the connection keeps %d MiB", grown>>20)
	}
}

// A request for changes is kept until the audit log has it, also one that gets no answer.
func TestAbortedChangesBehindAPollAreNotKept(t *testing.T) {
	s := startGuarded(t)
	poll := fetchRequest(12, s.row, 0)
	poll.MaxWaitMillis, poll.MinBytes = 300_000, 1<<30
	s.admin.Send(poll)
	req := &kmsg.AlterUserSCRAMCredentialsRequest{Deletions: make([]kmsg.AlterUserSCRAMCredentialsRequestDeletion, 200_000)}
	before := liveBytes()
	for range 16 {
		s.admin.Send(req)
	}
	s.admin.Send(produceRequest(9, s.row, 1, 1, batch.NewBuilder(batch.BuilderOptions{}).Add(1, nil, nil).Build()))
	eventually(t, "all requests are read", func() bool { return s.Stats().BatchesIn == 1 })
	if grown := liveBytes() - before; grown > 40<<20 {
		t.Errorf("the connection keeps %d MiB", grown>>20)
	}
	runtime.KeepAlive(req)
}

// Each bad record is told of in a sentence, and takes one byte of a compressed batch.
func TestBadRecordsOfOneRequestAreBounded(t *testing.T) {
	s := startGuarded(t)
	b := batch.NewBuilder(batch.BuilderOptions{Codec: batch.Zstd})
	for range batch.MaxRecordErrors {
		b.Add(time.Now().AddDate(1, 0, 0).Unix()*1000, nil, nil)
	}
	req := produceRequest(9, s.row, 0, 1, b.Build())
	req.Topics[0].Partitions = slices.Repeat(req.Topics[0].Partitions, 500)
	resp := ask[*kmsg.ProduceResponse](s.admin, req)
	if asked, answered := len(req.AppendTo(nil)), len(resp.AppendTo(nil)); answered > 2<<20 {
		t.Errorf("a request of %d bytes has an answer of %d", asked, answered)
	}
	for i, p := range resp.Topics[0].Partitions {
		if n := len(p.ErrorRecords); p.ErrorCode != kerr.InvalidTimestamp.Code || n == 0 || i == 0 && n != batch.MaxRecordErrors {
			t.Fatalf("batch %d: error %d, and %d records named", i, p.ErrorCode, n)
		}
	}
}
