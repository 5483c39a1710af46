package transport

import (
	"context"
	"net"
	"slices"
	"testing"
	"testing/synctest"
)

func TestAHostIsUnresolvedWhileItsOldAddressesAreUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failure error
		r := resolver{lookup: func(context.Context, string) ([]net.IPAddr, error) {
			return []net.IPAddr{{IP: net.IPv4(127, 0, 0, 1)}}, failure
		}}

		for _, failure = range []error{nil, &net.DNSError{IsTimeout: true}, nil} {
			if _, err := r.resolve(t.Context(), "peer"); err != nil {
				t.Fatal(err)
			}
			if hosts := r.unresolved(); slices.Contains(hosts, "peer") != (failure != nil) {
				t.Errorf("after a look-up that ended with %v, found the unresolved hosts %v", failure, hosts)
			}
		}
	})
}
