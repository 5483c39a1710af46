package survey

import (
	"fmt"
	"net"
	"testing"
	"testing/synctest"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

func TestAllBrokersAreAskedWhileNoneHasALease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := memory.New()
		w := trio{ports: map[string]*pipeListener{}}
		for id := metadata.BrokerID(1); id <= 2; id++ {
			broker := metadata.Broker{ID: id, Replica: metadata.ReplicaID(id), PeerAddr: fmt.Sprint(id)}
			registration, err := metadata.Register(t.Context(), store, metadata.RegisterOptions{Broker: broker})
			must(t, err)
			must(t, registration.Close(t.Context()))
			w.ports[broker.PeerAddr] = &pipeListener{conns: make(chan net.Conn)}
		}

		view, err := metadata.OpenView(t.Context(), store, metadata.ViewOptions{})
		must(t, err)
		t.Cleanup(view.Close)

		w.station(t, 2, view)
		answers, silent := askVitals.askAll(t.Context(), w.station(t, 1, view), struct{}{})
		if len(answers) != 2 {
			t.Errorf("expected two responses, found %d and the errors %v", len(answers), silent)
		}
	})
}

func TestStaleMetadataSayNothingOfLeases(t *testing.T) {
	for stale, want := range map[bool]int{false: 1, true: 0} {
		c := &Cluster{Brokers: []Broker{{ID: 1, Log: &Log{}}}, metadataStale: stale}
		judgeLeases(c, &metadata.Cluster{Brokers: []*metadata.Broker{{ID: 1}}})

		if len(c.Findings) != want {
			t.Errorf("stale: %v: expected %d findings, found %+v", stale, want, c.Findings)
		}
	}
}
