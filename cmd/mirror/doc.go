// Package mirror is `thermocline mirror`: it moves topics, committed offsets, ACLs and quotas of
// a cluster that speaks the Kafka protocol, the source, into Thermocline, the target.
//
// It works in rounds. Each looks at both clusters (survey), and then makes up for the
// differences that it has found. So the mirror keeps hardly anything: where a partition ends in
// the target is where its copy goes on, after any failure and in any process. Only the offsets
// that it has copied are noted, in groups of its own in the target (copied_offsets.go). The target
// takes a batch only at the end of its log, so that even two mirrors double nothing. The
// source is only read.
//
// Batches are copied byte for byte, markers and aborted transactions too, up to the
// source's high watermark; package ingest/mirrored has the door. Offsets that have no
// batch in the source, below its log start or after compaction, are covered by empty ones,
// so that the target's log has no holes: there, a hole means that an object is lost.
// Consumers are not sent these.
package mirror
