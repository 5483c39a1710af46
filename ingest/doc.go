// Package ingest answers the Kafka protocol. It has the table of API keys (server.go) and the
// small handlers, one file per key (NN_name.go), with what its versions changed. Produce and Fetch
// are packages of their own. Connections, frames and the memory that requests may take
// are package wire's; a handler gets a decoded request and answers it exactly once, by
// one of the Finish methods of wire.Request.
//
// A handler runs on its connection's reader, and must not wait there; those that may
// (long polls, metadata writes) go on with Request.Go, bounded per connection.
//
// What ingest needs of the other parts is declared in backend.go. Package internal/backend finds
// partitions for all handlers, and internal/kafkaerr maps the errors of the parts below to
// Kafka's codes. Every bound is in a limits.go.
package ingest
