package produce

import (
	"slices"
	"strings"
)

const javaLibrary = "apache-kafka-java"

// pipeliningLibraries are parts of the names (KIP-511) of Java's client, our commands, and librdkafka with its bindings.
var pipeliningLibraries = []string{javaLibrary, "thermocline", "rdkafka", "confluent-kafka", "waterdrop"}

// pipelines tells a client library whose batches can overtake each other, and which retries them in order.
//
// Only those may have a gap refused (partition.Produce.Pipelined). A gap is normal after a day of silence, and
// other libraries pay dearly for a needless retry: KafkaJS and sarama can give its sequences to other records.
// Programs send batches of their own making through franz-go, and do not retry those at all.
func pipelines(software string) bool {
	return slices.ContainsFunc(pipeliningLibraries, func(part string) bool { return strings.Contains(software, part) })
}
