package wire

import (
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/wire/wiretest"
)

// The writer first tries a response of up to writeStep without waiting. What the socket does not take must follow.
func TestAResponseLargerThanTheSocketArrivesWhole(t *testing.T) {
	s := start(t, nil)
	w := wiretest.Dial(t, s.addr)
	wiretest.Ask[*kmsg.MetadataResponse](w, metadataOf(0))
	if err := s.conns.list()[0].nc.(*net.TCPConn).SetWriteBuffer(64 << 10); err != nil {
		t.Fatal(err)
	}
	const topics = writeStep/topicBytes - 1
	for range 4 {
		if resp := wiretest.Ask[*kmsg.MetadataResponse](w, metadataOf(topics)); len(*resp.ClusterID) != topics*topicBytes {
			t.Fatalf("expected %d bytes, found %d", topics*topicBytes, len(*resp.ClusterID))
		}
	}
}

// opaqueListener hides the descriptors of its connections from the writer, as TLS does.
type opaqueListener struct{ net.Listener }

func (l opaqueListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return struct{ net.Conn }{c}, nil
}

func TestAConnectionWithoutADescriptorGetsResponses(t *testing.T) {
	s := start(t, nil)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.Serve(opaqueListener{l}, Listener{}) }() // It ends with the server.
	if resp := wiretest.Ask[*kmsg.MetadataResponse](wiretest.Dial(t, l.Addr().String()), metadataOf(1)); len(*resp.ClusterID) != topicBytes {
		t.Errorf("expected %d bytes, found %d", topicBytes, len(*resp.ClusterID))
	}
}
