package produce

import (
	"strings"

	"thermocline/ingest/internal/backend"
)

const javaLibrary = "apache-kafka-java"

// pipelines tells a client library whose batches can overtake each other, and which retries them in order:
// Java's, that of our commands, and librdkafka.
//
// Only those may have a gap refused (partition.Produce.Pipelined). A gap is normal after a day of silence, and
// other libraries pay dearly for a needless retry: KafkaJS and sarama can give its sequences to other records.
// Programs send batches of their own making through franz-go, and do not retry those at all.
func pipelines(software string) bool {
	return strings.Contains(software, javaLibrary) || strings.Contains(software, "thermocline") || backend.IsLibrdkafka(software)
}
