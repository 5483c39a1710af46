package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"thermocline/cmd/broker"
)

// A broker that is away, a shard without a leader and what is not in the store are told,
// by one broker or by several in a process.
func TestStatusTellsWhatIsMissing(t *testing.T) {
	long := time.Now().Add(-90 * time.Second)
	one := broker.Status{
		Broker: 1, Cluster: "c", Ready: "yes", Unled: []uint32{7}, Restorable: broker.Restorable{Cut: 31, Written: &long, Oldest: &long},
		Brokers: []broker.BrokerStatus{{Broker: 1, Kafka: "b1:9092", Alive: true, Leads: []uint32{3}}, {Broker: 2, Kafka: "b2:9092"}},
		Shards:  []broker.ShardStatus{{Shard: 3, Restorable: &broker.ShardRestorable{PendingBytes: 4711, PendingAge: 12}}, {Shard: 4}},
	}
	for _, answer := range []any{one, []broker.Status{one}} {
		here := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(answer) }))
		out, err := execute(t, "", "status", "--http", here.Listener.Addr().String())
		here.Close()
		for _, want := range []string{"cut 31, written 1m3", "b2:9092", "away", "4711 bytes", "12s"} {
			if !strings.Contains(out, want) {
				t.Errorf("expected %q, found\n%s", want, out)
			}
		}
		for _, want := range []string{"broker 2 is away", "1 shard is without a leader"} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("expected an error with %q, found %v", want, err)
			}
		}
	}
	one.Restorable = broker.Restorable{TakenBy: "x"}
	if got := restorableText(&one.Restorable, time.Now()); !strings.Contains(got, "stop this one") {
		t.Errorf("found %s", got)
	}
	if _, err := execute(t, "", "status", "--http", "127.0.0.1:1"); err == nil || !strings.Contains(err.Error(), "no broker answers at 127.0.0.1:1") {
		t.Errorf("nobody there: %v", err)
	}
}
