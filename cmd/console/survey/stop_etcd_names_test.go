package survey

import (
	"net"
	"testing"

	"thermocline/metadata/membership"
)

// The transport still connects by the addresses that it remembers. etcd remembers none.
func TestAStopNeedsTheNamesOfEtcdsMembersResolved(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { must(t, listener.Close()) }()

	open := listener.Addr().String()
	_, port, err := net.SplitHostPort(open)
	must(t, err)

	// Without a host, a dial reaches the listener, while a look-up fails before it asks any name server.
	unresolved := ":" + port

	t.Run("between members", func(t *testing.T) {
		w := trio{etcd: []membership.Member{{Broker: 1, Addr: open}, {Broker: 2, Addr: open}, {Broker: 3, Addr: unresolved}}}
		w.expectReasons(t, "its etcd: the name server (DNS)")
	})

	t.Run("from a broker without a member", func(t *testing.T) {
		w := trio{etcd: []membership.Member{{Broker: 1, ClientAddr: open}, {Broker: 2, ClientAddr: unresolved}}}
		w.expectReasons(t, "for clients (the name server (DNS)")
	})
}
