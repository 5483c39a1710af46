package wire

import (
	"errors"
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/wire/wiretest"
)

// A reset would be lost in an outage of the network.
func TestAHangUpEndsAServedConnectionInOrder(t *testing.T) {
	requests, hungUp := make(chan *Request), make(chan struct{})
	first := true
	s := start(t, nil, Handle(API{Key: 16, Name: "ListGroups"}, kmsg.NewPtrListGroupsRequest, func(r *Request, m *kmsg.ListGroupsRequest) {
		if first {
			first = false
			r.Finish(m.ResponseKind())
			return
		}

		requests <- r
		<-hungUp // What the client sends meanwhile stays in the socket.
	}))

	client := wiretest.Dial(t, s.addr)
	wiretest.Ask[*kmsg.ListGroupsResponse](client, kmsg.NewPtrListGroupsRequest())

	held := kmsg.NewPtrListGroupsRequest()
	client.Send(held)
	waiting := <-requests
	defer waiting.Finish(held.ResponseKind())
	client.Send(held)

	s.HangUp(0)
	close(hungUp)
	wiretest.Eventually(t, "the reader has ended", func() bool {
		p := &waiting.conn.pipeline
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.closed && waiting.conn.served.Load()
	})
	s.HangUp(0)

	if _, err := client.Conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("expected an orderly end, found %v", err)
	}
}
