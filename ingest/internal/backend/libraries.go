package backend

import (
	"slices"
	"strings"
)

// librdkafkaNames are parts of the names (KIP-511) of librdkafka and its bindings.
var librdkafkaNames = []string{"rdkafka", "confluent-kafka", "waterdrop"}

// IsLibrdkafka tells that library by the name which a client gives its software.
func IsLibrdkafka(software string) bool {
	return slices.ContainsFunc(librdkafkaNames, func(part string) bool { return strings.Contains(software, part) })
}
