package survey

import (
	"net"
	"strings"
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

// etcd's client asks for the address at each dial, so one that the transport remembers is of no use to it.
func TestAMemberWhoseNameHasNoAddressIsBlamedOnDNS(t *testing.T) {
	// No name server is asked for a name with an empty label.
	if err := tryName(t.Context(), "member..invalid:2379"); err == nil || !strings.Contains(err.Error(), "(DNS)") {
		t.Errorf("expected an error that names the name server, found %v", err)
	}
	must(t, tryName(t.Context(), "127.0.0.1:2379"))
}
