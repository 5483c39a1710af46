package wire

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/wire/wiretest"
)

func TestUnansweredCountsRequestsUnderWay(t *testing.T) {
	const key = 16
	held := make(chan *Request, 1)
	s := start(t, nil, Handle(API{Key: key, Name: "ListGroups"}, kmsg.NewPtrListGroupsRequest, func(r *Request, _ *kmsg.ListGroupsRequest) { held <- r }))
	for _, leaves := range []bool{false, true} {
		client := wiretest.Dial(t, s.addr)
		client.Send(kmsg.NewPtrListGroupsRequest())
		r := <-held
		if own, other := s.Unanswered(key), s.Unanswered(0); own != 1 || other != 0 {
			t.Errorf("expected one request of its key and none of another, found %d and %d", own, other)
		}
		if leaves {
			_ = client.Conn.Close()
		}
		r.Finish(kmsg.NewPtrListGroupsResponse())
		wiretest.Eventually(t, "no request is under way", func() bool { return s.Unanswered(key) == 0 })
	}
}
