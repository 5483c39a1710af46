package doorway

import (
	"net"
	"testing"
)

type visitor struct {
	net.Conn
	host   byte
	closed bool
}

func (v *visitor) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, v.host)} }
func (v *visitor) Close() error         { v.closed = true; return nil }

func TestAFloodPushesOutItsOwn(t *testing.T) {
	const most = 4
	var d Doorway
	broker, flood := &visitor{host: 1}, make([]visitor, 100)
	d.Enter(broker, most)
	for i := range flood {
		d.Enter(&flood[i], most)
	}
	if d.Leave(broker); broker.closed || d.Len() != most-1 {
		t.Errorf("the broker is closed: %v; %d wait", broker.closed, d.Len())
	}
	for i, v := range flood {
		if newest := i > len(flood)-most; v.closed == newest {
			t.Errorf("stranger %d is closed: %v", i, v.closed)
		}
	}
}
