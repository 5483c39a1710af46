package survey

import (
	"net"
	"testing"

	"thermocline/metadata/membership"
)

// A learner takes connections, but it grants no lease and takes no write.
func TestALearnerIsNoWayToEtcd(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer func() { must(t, listener.Close()) }()

	open := listener.Addr().String()
	w := trio{etcd: []membership.Member{
		{Broker: 1, ClientAddr: open},
		{Broker: 2, ClientAddr: "127.0.0.1:0"}, // Nothing can listen there.
		{Broker: 3, ClientAddr: open, Learner: true},
	}}
	w.expectReasons(t, "broker 3 reaches no other member")
}
