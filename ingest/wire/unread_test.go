package wire

import (
	"context"
	"runtime"
	"slices"
	"testing"
	"time"
	"weak"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/wire/wiretest"
)

// behindAPoll returns a connection whose first request is never answered.
func behindAPoll(t *testing.T, metadata func(*Request, *kmsg.MetadataRequest)) (*testServer, *wiretest.Client) {
	s := start(t, nil, Handle(API{Key: 3, Name: "Metadata", Max: 13}, kmsg.NewPtrMetadataRequest, metadata),
		Handle(API{Key: 16, Name: "ListGroups"}, kmsg.NewPtrListGroupsRequest, func(r *Request, _ *kmsg.ListGroupsRequest) {
			context.AfterFunc(r.Context(), func() { r.Abort(r.Context().Err()) })
		}))
	w := wiretest.Dial(t, s.addr)
	w.Send(kmsg.NewPtrListGroupsRequest())
	return s, w
}

func TestAnAnswerBehindAPollKeepsNoRequest(t *testing.T) {
	decoded := make(chan weak.Pointer[kmsg.MetadataRequest], 1)
	_, w := behindAPoll(t, func(r *Request, req *kmsg.MetadataRequest) {
		decoded <- weak.Make(req)
		r.Finish(req.ResponseKind())
	})
	w.Send(metadataOf(1))
	req := <-decoded
	wiretest.Eventually(t, "the request is collected", func() bool {
		runtime.GC()
		return req.Value() == nil
	})
}

func TestAnAnswerThatIsNotEncodedYetIsCounted(t *testing.T) {
	answered := make(chan *Request, 1)
	s, w := behindAPoll(t, func(r *Request, req *kmsg.MetadataRequest) {
		r.FinishLater(req.ResponseKind)
		answered <- r
	})
	w.Send(metadataOf(200_000))
	r := <-answered
	r.conn.finished.mu.Lock()
	defer r.conn.finished.mu.Unlock()
	if all, own := s.unread.bytes.Load(), r.conn.finished.n; all <= maxFinished || own <= maxFinished {
		t.Errorf("200,000 topics count for %d bytes in all, and for %d of their connection", all, own)
	}
}

func TestAnswersBehindAPollGiveWay(t *testing.T) {
	s, w := behindAPoll(t, answerMetadata)
	s.unread.mu.Lock()
	s.unread.most = 8 << 20
	s.unread.mu.Unlock()
	w.Send(metadataOf(8))
	wiretest.Eventually(t, "the answer is made", func() bool { return s.unread.bytes.Load() > 6<<20 })
	wiretest.Ask[*kmsg.MetadataResponse](wiretest.Dial(t, s.addr), metadataOf(8))
	wiretest.ClosedByPeer(t, w.Conn)
}

// Else a few large requests behind a poll would have everybody cut who waits with a small one.
func TestNobodyGivesWayForALargerNewcomer(t *testing.T) {
	now := time.Now()
	s := &Server{o: Options{Now: func() time.Time { return now }}}
	holder := func(bytes int64, since time.Duration) *conn {
		c := &conn{srv: s}
		c.unread.Store(bytes)
		c.awaited.Store(&Request{received: now.Add(-since)})
		return c
	}
	small, large, newcomer := holder(unreadSmall, time.Minute), holder(5<<20, time.Minute), holder(4<<20, 0)
	if cut := giveWay([]*conn{small, newcomer}, 4<<20); len(cut) > 0 {
		t.Errorf("%d are cut for what a newcomer holds", len(cut))
	}
	if cut := giveWay([]*conn{small, large, newcomer}, 9<<20); !slices.Equal(cut, []*conn{large}) {
		t.Errorf("%d are cut, expected the large one alone", len(cut))
	}
	now = now.Add(unreadStill + 1)
	if cut := giveWay([]*conn{small, newcomer}, 4<<20); !slices.Equal(cut, []*conn{newcomer}) {
		t.Errorf("%d are cut, expected the newcomer alone, who stands still by now", len(cut))
	}
}
