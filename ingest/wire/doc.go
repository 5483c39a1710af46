// Package wire is where untrusted bytes arrive: listeners, connections, frames and
// the memory that they may take. It decodes requests of the Kafka protocol and sends
// their answers; what a request means is for the handlers that are registered with it,
// one for each API key. It knows no partition and no cluster. Encryption,
// authentication and quotas have their place here.
//
// The life of a frame:
//
//	accept    a connection is taken, or closed when there are too many (server.go)
//	login     TLS, then SASL, as the listener has it. Until both are passed the connection
//	          is a stranger: it is answered ApiVersions and SASL alone, has little time,
//	          and takes nothing that others could wait for (login.go, strangers.go)
//	reader    size → key and version → memory for the body → body → header → shape →
//	          memory for what decoding and handling make of it → kmsg decode (reader.go)
//	quotas    a connection whose client is beyond one is not read for a time (throttle.go)
//	handler   its place in the connection's FIFO is taken; it runs on the reader, or
//	          waits on a goroutine of its own (Request.Go)
//	answer    exactly once, by one of the Finish methods or Abort (request.go)
//	writer    takes answers in the FIFO's order, as many as are ready with one
//	          system call; then gives back all that the request held (writer.go). On a quiet
//	          connection, who finishes a small answer writes it (pipeline.go)
//
// The order matters: whatever a step costs has been bounded by the ones before it. A
// body is not read before its bytes are granted, and nothing is allocated for a list
// before the whole request has been measured and charged (footprint.go), since a frame of
// 100 MiB can announce 30 million topics.
//
// What clients can hold of the broker's memory:
//
//	requests  requestMemory: bodies, and what decoding makes of them (memory.go)
//	answers   unread: from when they are made until they have left (unread.go);
//	          the records that fetches send are counted by their handler
//
// Whoever does not send what was begun, or does not read what was asked for, is
// closed as soon as others need that memory. Every bound is in limits.go.
package wire
