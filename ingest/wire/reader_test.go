package wire

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/wire/wiretest"
)

// hostileFrames must each close their connection with one log line.
var hostileFrames = map[string][]byte{
	"size alone, negative":      {0xff, 0xff, 0xff, 0xff},
	"size alone, 2 GiB":         {0x7f, 0xff, 0xff, 0xff},
	"size alone, tiny":          {0, 0, 0, 3},
	"negative size":             {0xff, 0xff, 0xff, 0xff, 0, 18, 0, 0},
	"size of 2 GiB":             {0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 9},
	"tiny size":                 {0, 0, 0, 3, 0, 18, 0, 0},
	"unknown key":               {0, 0, 0, 12, 0, 90, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0, 0},
	"negative key":              {0, 0, 0, 12, 0xff, 0xf0, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0, 0},
	"unsupported version":       {0, 0, 0, 12, 0, 3, 0, 77, 0, 0, 0, 1, 0xff, 0xff, 0, 0},
	"old produce":               {0, 0, 0, 12, 0, 0, 0, 2, 0, 0, 0, 1, 0xff, 0xff, 0, 0},
	"client id beyond the end":  {0, 0, 0, 12, 0, 3, 0, 1, 0, 0, 0, 1, 0x70, 0x00, 0, 0},
	"truncated body":            {0, 0, 0, 12, 0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0, 0},
	"array of 2 billion":        {0, 0, 0, 14, 0, 3, 0, 1, 0, 0, 0, 1, 0xff, 0xff, 0x7f, 0xff, 0xff, 0xff},
	"too many header tags":      {0, 0, 0, 14, 0, 3, 0, 9, 0, 0, 0, 1, 0xff, 0xff, 0x7f, 0, 0, 0},
	"small key with big frame":  {0x00, 0xd0, 0, 0, 0, 3, 0, 9, 0, 0, 0, 1},
	"produce with many topics":  append([]byte{0, 0, 0, 30, 0, 0, 0, 9, 0, 0, 0, 1, 0xff, 0xff, 0, 0, 0xff, 0xff, 0, 0, 0, 0}, 0xff, 0xff, 0x7f, 0, 0, 0, 0, 0, 0, 0, 0, 0),
	"produce with huge records": {0, 0, 0, 38, 0, 0, 0, 8, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 0, 0, 1, 0, 1, 't', 0, 0, 0, 1, 0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff, 0},
}

func TestHostileFrames(t *testing.T) {
	for name, frame := range hostileFrames {
		t.Run(name, func(t *testing.T) {
			s := start(t, nil)
			good := wiretest.Dial(t, s.addr)
			bad := wiretest.Dial(t, s.addr)
			bad.Write(frame)
			wiretest.ClosedByPeer(t, bad.Conn)
			wiretest.Eventually(t, "one connection is left", func() bool { return s.Stats().Connections == 1 })
			if n := strings.Count(s.logs.String(), "connection closed"); n != 1 {
				t.Errorf("expected one log line, found %d:\n%s", n, s.logs)
			}
			wiretest.Ask[*kmsg.ApiVersionsResponse](good, kmsg.NewPtrApiVersionsRequest()) // nobody else is hurt
			wiretest.Eventually(t, "byte budget is given back", s.requests.whole)
		})
	}
}

// TestStalledFramesAreClosed: whatever a begun frame lacks, it is waited for
// for a bounded time. The time is the bubble's.
func TestStalledFramesAreClosed(t *testing.T) {
	for name, tc := range map[string]struct {
		sent   []byte
		within time.Duration
	}{
		"one byte":              {[]byte{0}, frameWait},
		"size alone":            {[]byte{0, 0, 0, 12}, frameWait},
		"size, key and version": {[]byte{0, 0, 0, 12, 0, 3, 0, 9}, 2 * frameWait},
		"half a frame":          {[]byte{0, 0, 0, 12, 0, 3, 0, 9, 0, 0}, 2 * frameWait},
		"a large frame's begin": {[]byte{0, 0x10, 0, 0, 0, 0, 0, 9, 0, 0}, 2*frameWait + (1<<20)/frameRate*time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, server := net.Pipe()
				defer client.Close()
				s := New(testOptions())
				s.Register(testAPIs())
				c := newConn(s, server, &Listener{})
				go newReader(c).loop()
				begun := time.Now()
				if _, err := client.Write(tc.sent); err != nil {
					t.Fatal(err)
				}
				<-c.ctx.Done()
				if took := time.Since(begun); took > tc.within {
					t.Errorf("closed after %v, expected at most %v", took, tc.within)
				}
			})
		})
	}
}

// everyAPI has all that kmsg can decode.
func everyAPI() []API {
	apis := testAPIs()[:1]
	for key := int16(1); key <= maxKey; key++ {
		req := kmsg.RequestForKey(key)
		if req == nil || key == apiVersionsKey {
			continue
		}
		a := API{Key: key, Name: kmsg.NameForKey(key), Max: req.MaxVersion(), New: func() kmsg.Request { return kmsg.RequestForKey(key) }}
		if key == 1 {
			a.Min, a.Shape = 4, FetchShape
		}
		apis = append(apis, a)
	}
	return apis
}

// FuzzRequestFrame sends arbitrary bytes through framing, header, shape check
// and decoder: never a panic, every frame given back, and what decodes within
// the rules encodes to what decodes again.
func FuzzRequestFrame(f *testing.F) {
	for _, frame := range hostileFrames {
		f.Add(frame)
	}
	s := New(testOptions())
	s.Register(everyAPI())
	format := kmsg.NewRequestFormatter()
	for _, a := range s.table {
		if a == nil {
			continue
		}
		for _, v := range []int16{a.Min, a.Max} {
			req := kmsg.RequestForKey(a.Key)
			req.SetVersion(v)
			f.Add(format.AppendRequest(nil, req, 1))
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) > 1<<16 {
			return
		}
		c := newReader(newConn(s, &bytesConn{Reader: bytes.NewReader(data)}, &Listener{}))
		c.welcome(Anonymous)
		defer c.cancel()
		for {
			r, err := c.next()
			if err != nil {
				break
			}
			if r.Version >= r.api.Min && r.Version <= r.api.Max {
				again := r.api.New()
				again.SetVersion(r.Version)
				if err := again.ReadFrom(r.Message.AppendTo(nil)); err != nil {
					t.Errorf("%s v%d does not decode again: %v", r.api.Name, r.Version, err)
				}
			}
			r.frame.release()
		}
		if !s.requests.whole() {
			t.Fatal("byte budget was not given back")
		}
	})
}

// bytesConn is a connection that delivers given bytes.
type bytesConn struct {
	*bytes.Reader
	net.Conn
}

func (c *bytesConn) Read(p []byte) (int, error)      { return c.Reader.Read(p) }
func (c *bytesConn) Write(p []byte) (int, error)     { return len(p), nil }
func (c *bytesConn) Close() error                    { return nil }
func (c *bytesConn) RemoteAddr() net.Addr            { return &net.TCPAddr{} }
func (c *bytesConn) SetReadDeadline(time.Time) error { return nil }

// TestByteBudget: a frame is not read before its bytes are granted.
func TestByteBudget(t *testing.T) {
	s := start(t, nil)
	if !s.requests.whole() {
		t.Fatal("budget is in use")
	}
	for _, b := range s.requests.budgets() {
		b.sem.TryAcquire(b.total)
	}
	w := wiretest.Dial(t, s.addr)
	req := produceOf(100)
	w.Send(req)
	w.Conn.SetReadDeadline(time.Now().Add(50 * time.Millisecond))
	if _, err := io.ReadFull(w.Conn, make([]byte, 1)); err == nil {
		t.Fatal("answered without budget")
	}
	for _, b := range s.requests.budgets() {
		b.give(b.total)
	}
	w.Conn.SetReadDeadline(time.Now().Add(time.Minute))
	w.Receive(req, 1)
	wiretest.Eventually(t, "budget is given back", s.requests.whole)
}

// stalledFrame begins a request of size bytes and sends n of them.
func stalledFrame(t *testing.T, s *testServer, key, version int16, size, n int) {
	t.Helper()
	b := binary.BigEndian.AppendUint32(nil, uint32(size))
	b = binary.BigEndian.AppendUint16(b, uint16(key))
	b = binary.BigEndian.AppendUint16(b, uint16(version))
	wiretest.Dial(t, s.addr).Write(append(b, make([]byte, n)...))
}

// TestStalledPrefixesHoldNothing: the announcement of large requests costs
// others nothing, however many there are.
func TestStalledPrefixesHoldNothing(t *testing.T) {
	s := start(t, nil)
	for range 50 {
		stalledFrame(t, s, 3, 12, maxSmallFrame, 0)
		stalledFrame(t, s, 0, 9, s.o.MaxRequestBytes, 100)
	}
	wiretest.Eventually(t, "all are there", func() bool { return s.Stats().Connections >= 100 })
	if !s.requests.whole() {
		t.Error("requests that have not come hold memory")
	}
	wiretest.Ask[*kmsg.ProduceResponse](wiretest.Dial(t, s.addr), produceOf(100))
}

// TestStalledFramesGiveWay: half-read frames that hold all the memory for large
// requests let small ones pass, and end when a large one waits.
func TestStalledFramesGiveWay(t *testing.T) {
	s := start(t, nil)
	hogs := int(s.requests.bodies.all.total)/s.o.MaxRequestBytes + 1
	for range hogs {
		stalledFrame(t, s, 0, 9, s.o.MaxRequestBytes, connBuffer)
	}
	wiretest.Eventually(t, "the last one waits for memory", s.requests.bodies.all.short)
	w := wiretest.Dial(t, s.addr)
	wiretest.Ask[*kmsg.ProduceResponse](w, produceOf(100))
	wiretest.Ask[*kmsg.ProduceResponse](w, produceOf(smallRequest+1))
	if !strings.Contains(s.logs.String(), "other requests wait") {
		t.Errorf("expected the log to say why connections were closed:\n%s", s.logs)
	}
}

// TestSmallRequestsDoNotWaitForEachOther: many that arrive at once, while the large
// ones have used up their part, all pass.
func TestSmallRequestsDoNotWaitForEachOther(t *testing.T) {
	brief := Handle(API{Key: 3, Name: "Metadata", Max: 13}, kmsg.NewPtrMetadataRequest,
		func(r *Request, _ *kmsg.MetadataRequest) { r.Finish(kmsg.NewPtrMetadataResponse()) })
	s := start(t, func(o *Options) { o.RequestMemory = LeastRequestMemory }, brief)
	large := []*budget{s.requests.bodies.all, s.requests.decoded.all}
	for _, b := range large {
		if !b.sem.TryAcquire(b.total) {
			t.Fatal("requests hold memory")
		}
	}
	req := metadataOf(2)
	for i := range req.Topics {
		req.Topics[i].Topic = kmsg.StringPtr(strings.Repeat("x", smallRequest/2-100))
	}
	frame := kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)
	var all []*wiretest.Client
	for range 300 { // their bodies alone are more than the reserve
		all = append(all, wiretest.Dial(t, s.addr))
	}
	for _, w := range all { // a half-read frame has three seconds while others wait
		w.Write(frame[:connBuffer+8])
	}
	wiretest.Eventually(t, "the reserve is used up", func() bool {
		small := s.requests.bodies.small
		free := small.sem.TryAcquire(smallRequest)
		if free {
			small.give(smallRequest)
		}
		return !free
	})
	for _, w := range all {
		w.Write(frame[connBuffer+8:])
	}
	for _, w := range all {
		w.Frame()
	}
	for _, b := range large {
		b.give(b.total)
	}
}
