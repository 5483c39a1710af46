// Package ingest answers the Kafka protocol: one file per API key (NN_name.go), with
// what its versions changed. Connections, frames and the memory that requests may take
// are package wire's; a handler gets a decoded request and answers it exactly once, by
// one of the Finish methods of wire.Request.
//
// A handler runs on its connection's reader, and must not wait there; those that may
// (long polls, metadata writes) go on with Request.Go, bounded per connection.
//
// A fetch that waits keeps no request, and looks again within a second even if nothing
// wakes it, since leadership and topic names change without an entry. Its answer is charged
// to the budget until it has left: a quarter of what is free at most, but always one batch.
// A consumer that does not read is cut off when others wait for its memory.
//
// What ingest needs of the other parts is declared in backend.go. Kafka error
// codes appear in this package only; kerrOf maps every error of the parts
// below. Every bound is in limits.go.
package ingest
