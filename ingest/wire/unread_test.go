package wire

import (
	"context"
	"runtime"
	"testing"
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
