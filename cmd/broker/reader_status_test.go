package broker

import (
	"fmt"
	"log/slog"
	"testing"

	"thermocline/metadata"
)

func TestStatusTellsAConnectedReaderFromOneThatIsOnlyRegistered(t *testing.T) {
	w := newTrial(t)

	connected, err := Start(w.ctx, Options{
		Config:   brokerConfig(t, 2, 1, "role", "reader", "broker.rack", "a", "store.url", "file:///unused"),
		Metadata: w.meta, Uploads: w.objects, Cold: w.objects, Logger: slog.New(slog.DiscardHandler),
	})
	w.must(err)
	defer func() { _ = connected.Close() }()

	// A reader that the brokers refuse leaves nothing but its registration.
	row := connected.registration.Broker()
	row.ID, row.Replica = 3, newReplica()
	row.KafkaHost, row.Listeners = "refused.invalid", nil
	refused, err := metadata.Register(w.ctx, w.meta, metadata.RegisterOptions{Broker: row, Logger: slog.New(slog.DiscardHandler)})
	w.must(err)
	defer func() { _ = refused.Close(w.ctx) }()

	until(t, func() error {
		var states []string
		for _, b := range w.brokers[0].station.Cluster().Brokers {
			states = append(states, fmt.Sprintf("%d is %s", b.ID, b.State))
		}
		return says(states, "[1 is ready 2 is ready 3 is not ready]")
	})
}
