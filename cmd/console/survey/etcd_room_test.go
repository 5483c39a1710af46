package survey

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/metadata"
	"thermocline/metadata/memory"
)

func TestAnEtcdThatHasLongBeenFullIsNotTakenForSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := fullEtcd{memory.New()}
		view, err := metadata.OpenView(t.Context(), store, metadata.ViewOptions{CheckRoomEvery: time.Second})
		must(t, err)
		defer view.Close()

		<-time.After(time.Minute)
		station := &Station{ctx: t.Context(), o: Options{View: view, Start: StartNeeds{Metadata: store}}}
		if err := tryLease(station); !errors.Is(err, metadata.ErrFull) {
			t.Errorf("expected a full store, found %v", err)
		}
	})
}

func TestRemarksOnAFullEtcdMakeOneFinding(t *testing.T) {
	var c Cluster
	for id := range metadata.BrokerID(3) {
		c.Brokers = append(c.Brokers, Broker{ID: id, State: Ready, Log: &Log{}, Remarks: []string{EtcdFull}})
		c.judgeBroker(&c.Brokers[id])
	}
	judgeEtcdRoom(&c)

	if len(c.Findings) != 1 || !strings.Contains(c.Findings[0].Do, "etcdctl compact") {
		t.Errorf("expected one finding with the remedy, found %+v", c.Findings)
	}
}
