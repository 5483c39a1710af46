// Package survey lets any broker tell of the whole cluster. Each has a Station, which
// measures its own broker and answers for the shards that are led there. Stations reach
// each other through tunnels of the peer port, so no HTTP port has to be open to another
// machine. Who does not answer in time is left out, and named.
//
// A station checks no rights: its callers do.
//
// A tunnel serves one purpose, named by its first message. A message is
//
//	0  4  length n, little endian, at most 32 MiB
//	4  n  JSON; fields may be added, and unknown ones are passed over
//
// The first is {"name": …, "body": …}. After the name "kafka", whose body is a Guest, the
// Kafka protocol follows. Any other name is a question's, and is answered with one message,
// {"body": …} or {"error": …}. Who asks keeps the tunnel open for as long as he waits.
package survey
