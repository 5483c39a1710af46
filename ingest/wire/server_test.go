package wire

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"thermocline/ingest/wire/wiretest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testServer is a server on loopback whose handlers need no cluster.
type testServer struct {
	*Server
	addr string
	logs *wiretest.Log
}

func testOptions() Options {
	return Options{
		MaxRequestBytes: 16 << 20, RequestMemory: 256 << 20, MaxIdle: 10 * time.Minute,
		NewSession: func() any { return nil },
		Logger:     slog.New(slog.DiscardHandler), Now: time.Now,
	}
}

// testAPIs are Produce, answered at once, and Metadata, whose answer has
// topicBytes for each topic asked for.
func testAPIs() []API {
	return []API{
		Handle(API{Key: 0, Name: "Produce", Served: 3, Max: 13, Records: true, Shape: ProduceShape}, kmsg.NewPtrProduceRequest,
			func(r *Request, _ *kmsg.ProduceRequest) { r.Finish(r.Message.ResponseKind()) }),
		Handle(API{Key: 3, Name: "Metadata", Max: 13}, kmsg.NewPtrMetadataRequest, answerMetadata),
	}
}

const topicBytes = 256 << 10

func answerMetadata(r *Request, req *kmsg.MetadataRequest) {
	if err := r.Expect(len(req.Topics) * 2 * topicBytes); err != nil {
		r.Abort(err)
		return
	}
	r.Finish(metadataAnswer(req))
}

// metadataAnswer is long, and cheap to make.
func metadataAnswer(req *kmsg.MetadataRequest) kmsg.Response {
	resp := kmsg.NewPtrMetadataResponse()
	resp.Version = req.Version
	resp.ClusterID = kmsg.StringPtr(strings.Repeat("x", len(req.Topics)*topicBytes))
	return resp
}

// metadataOf asks for so many topics.
func metadataOf(topics int) *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 9
	for range topics {
		t := kmsg.NewMetadataRequestTopic()
		t.Topic = new(string)
		req.Topics = append(req.Topics, t)
	}
	return req
}

// produceOf writes value bytes, which nobody looks at.
func produceOf(value int) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version = 9
	t, p := kmsg.NewProduceRequestTopic(), kmsg.NewProduceRequestTopicPartition()
	p.Records = make([]byte, value)
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}

func start(t testing.TB, change func(*Options), apis ...API) *testServer {
	t.Helper()
	o, logs := testOptions(), &wiretest.Log{}
	o.Logger = slog.New(slog.NewTextHandler(logs, nil))
	if change != nil {
		change(&o)
	}
	if apis == nil {
		apis = testAPIs()
	}
	s := New(o)
	s.Register(apis)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l, Listener{}) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := s.Close(ctx); err != nil {
			t.Errorf("close: %v", err)
		}
		if err := <-served; !errors.Is(err, ErrServerClosed) {
			t.Errorf("serve: %v", err)
		}
		if !s.Idle() {
			t.Error("requests or answers hold memory after the end")
		}
	})
	return &testServer{Server: s, addr: l.Addr().String(), logs: logs}
}

// TestSlowReader: a client that asks and does not read costs bounded memory.
func TestSlowReader(t *testing.T) {
	s := start(t, nil)
	w := wiretest.Dial(t, s.addr)
	req := metadataOf(1)
	format := kmsg.NewRequestFormatter()
	var all []byte
	for i := range maxPipelined {
		all = append(all, format.AppendRequest(nil, req, int32(i))...)
	}
	w.Write(all)
	one := len(metadataAnswer(req).AppendTo(nil))
	held := func() int {
		for _, c := range s.conns.list() {
			c.finished.mu.Lock()
			defer c.finished.mu.Unlock()
			return c.finished.n
		}
		return 0
	}
	wiretest.Eventually(t, "the limit is reached", func() bool { return held() > maxFinished-one })
	if n := held(); n > maxFinished+2*one {
		t.Errorf("held %d bytes, expected at most %d", n, maxFinished+2*one)
	}
	for i := range maxPipelined { // it goes on as soon as the client reads
		if got := int32(binary.BigEndian.Uint32(w.Frame())); got != int32(i) {
			t.Fatalf("answer %d: correlation %d", i, got)
		}
	}
}

func TestIdleConnectionIsClosed(t *testing.T) {
	s := start(t, func(o *Options) { o.MaxIdle = time.Second })
	wiretest.ClosedByPeer(t, wiretest.Dial(t, s.addr).Conn)
	if s.Stats().ClosedOnError != 0 {
		t.Error("an idle end counts as an error")
	}
}

// As at a stop, a client that has had no answer but to its greeting must see a reset.
func TestHangUp(t *testing.T) {
	held := make(chan *Request, 1)
	s := start(t, nil, Handle(API{Key: 16, Name: "ListGroups"}, kmsg.NewPtrListGroupsRequest, func(r *Request, _ *kmsg.ListGroupsRequest) { held <- r }))
	idle, waiting := wiretest.Dial(t, s.addr), wiretest.Dial(t, s.addr)
	waiting.Send(kmsg.NewPtrListGroupsRequest())
	defer (<-held).Finish(kmsg.NewPtrListGroupsResponse())
	s.HangUp(time.Hour)
	wiretest.Ask[*kmsg.ApiVersionsResponse](idle, kmsg.NewPtrApiVersionsRequest())
	for _, w := range []*wiretest.Client{idle, waiting} {
		s.HangUp(0)
		if _, err := w.Conn.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("expected %v, found %v", syscall.ECONNRESET, err)
		}
	}
	wiretest.Ask[*kmsg.ApiVersionsResponse](wiretest.Dial(t, s.addr), kmsg.NewPtrApiVersionsRequest())
}

// TestStopIsNoMistakeOfTheClient: whoever has connected and was answered nothing
// but ApiVersions yet sees a reset when the server stops, others an orderly end.
func TestStopIsNoMistakeOfTheClient(t *testing.T) {
	s := start(t, nil)
	known, greeted, fresh := wiretest.Dial(t, s.addr), wiretest.Dial(t, s.addr), wiretest.Dial(t, s.addr)
	wiretest.Ask[*kmsg.ApiVersionsResponse](known, kmsg.NewPtrApiVersionsRequest())
	wiretest.Ask[*kmsg.MetadataResponse](known, kmsg.NewPtrMetadataRequest())
	wiretest.Ask[*kmsg.ApiVersionsResponse](greeted, kmsg.NewPtrApiVersionsRequest())
	wiretest.Eventually(t, "all are connected", func() bool { return s.Stats().Connections == 3 })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := s.Close(ctx); err != nil {
		t.Fatal(err)
	}
	for _, w := range []*wiretest.Client{greeted, fresh} {
		if _, err := w.Conn.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("expected %v, found %v", syscall.ECONNRESET, err)
		}
	}
	if _, err := known.Conn.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("expected %v, found %v", io.EOF, err)
	}
}

func TestThrottleMutes(t *testing.T) {
	s := start(t, nil, Handle(API{Key: 3, Name: "Metadata", Max: 13}, kmsg.NewPtrMetadataRequest, func(r *Request, req *kmsg.MetadataRequest) {
		r.Throttle = 200 * time.Millisecond
		r.Finish(metadataAnswer(req))
	}))
	w := wiretest.Dial(t, s.addr)
	if resp := wiretest.Ask[*kmsg.MetadataResponse](w, metadataOf(0)); resp.ThrottleMillis != 200 {
		t.Errorf("expected a throttle time of 200, found %d", resp.ThrottleMillis)
	}
	began := time.Now()
	wiretest.Ask[*kmsg.MetadataResponse](w, metadataOf(0))
	if d := time.Since(began); d < 150*time.Millisecond {
		t.Errorf("the muted connection was read after %v", d)
	}
}

// TestUnreadAnswers: connections that ask for much and read nothing hold a bounded
// amount of memory together, and go when somebody else needs it. Who reads, however
// large the answer, gets it.
func TestUnreadAnswers(t *testing.T) {
	s := start(t, nil)
	s.unread.most = 16 << 20
	req := metadataOf(8)
	const strangers = 10
	for range strangers {
		w := wiretest.Dial(t, s.addr)
		if err := w.Conn.(*net.TCPConn).SetReadBuffer(4 << 10); err != nil {
			t.Fatal(err)
		}
		for range 5 {
			w.Send(req)
		}
	}
	var most int64
	wiretest.Eventually(t, "strangers are cut off", func() bool {
		most = max(most, s.unread.bytes.Load())
		return s.Stats().ClosedOnError >= 3
	})
	if most > 2*s.unread.most {
		t.Errorf("unread answers took %d MiB", most>>20)
	}
	w := wiretest.Dial(t, s.addr)
	began := time.Now()
	w.Send(req)
	if resp := w.Receive(req, w.Correlation).(*kmsg.MetadataResponse); len(*resp.ClusterID) != 8*topicBytes {
		t.Errorf("an answer of %d bytes", len(*resp.ClusterID))
	}
	if d := time.Since(began); d > 20*time.Second {
		t.Errorf("another client waited for %v", d)
	}
}
