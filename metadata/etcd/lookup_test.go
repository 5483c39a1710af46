package etcd_test

import (
	"errors"
	"strings"
	"testing"

	"thermocline/metadata"
	"thermocline/metadata/etcd"
)

func TestAnEndpointWithoutAnAddressIsBlamedOnDNS(t *testing.T) {
	t.Parallel() // mostly waiting

	// No name server is asked for a name with an empty label.
	s, err := etcd.Open(etcd.Config{Endpoints: []string{"etcd..invalid:2379"}})
	must(t, err)
	defer closing(t, s)()

	_, err = metadata.GetTopic(t.Context(), s, "t")
	if !errors.Is(err, metadata.ErrUnavailable) || !strings.Contains(err.Error(), "(DNS) has given no address for etcd..invalid") {
		t.Errorf("expected an error that names the name server, found %v", err)
	}
}
