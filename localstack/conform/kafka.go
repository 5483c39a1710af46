package conform

import (
	"context"

	"thermocline/localstack/kafka"
)

// Kafka is an Apache Kafka broker: what a driver cannot do with it is the
// driver's fault. One node is enough for that, and a small machine carries no
// more; where a driver asks for a broker to be stopped, this one comes back
// before the answer.
type Kafka struct{ *kafka.Cluster }

// StartKafka fetches Apache Kafka into cache, once, and starts it below dir.
// Failures are noticed after 3 s, not 9, since every client waits for that.
func StartKafka(ctx context.Context, cache, dir string) (*Kafka, error) {
	libs, err := kafka.Jars(ctx, cache)
	if err != nil {
		return nil, err
	}
	c, err := kafka.Start(ctx, kafka.Options{Libs: libs, Dir: dir, Nodes: 1, Heap: "512m", Settings: map[string]string{
		"broker.session.timeout.ms": "3000", "broker.heartbeat.interval.ms": "500",
		deliveryLimit:                                                 kgoDeliveries,
		"offsets.topic.num.partitions":                                "6",
		"share.coordinator.state.topic.num.partitions":                "6",
		"transaction.state.log.num.partitions":                        "6",
		"transaction.abort.timed.out.transaction.cleanup.interval.ms": "500",
		"group.consumer.min.heartbeat.interval.ms":                    "500", "group.consumer.heartbeat.interval.ms": "1000",
	}})
	if err != nil {
		return nil, err
	}
	return &Kafka{c}, nil
}

// Stop ends a broker, at once or in good order, and starts it again.
func (k *Kafka) Stop(ctx context.Context, node int32, kill bool) error {
	return k.Restart(ctx, int(node)-1, kill)
}

// Start has nothing left to do.
func (k *Kafka) Start(context.Context, int32) error { return nil }
