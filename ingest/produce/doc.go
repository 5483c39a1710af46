// Package produce serves Kafka's Produce request: it takes batches to the shards that this broker leads.
//
// Handler.produce calls the steps, each in the file of its name, on the connection's reader. So
// the batches of one connection reach their shards in the order in which they were sent.
//
//	request ─► validate ─┬─ ready ───────────────► propose ─► shard ─► results ─► respond
//	              ▲      ├─ joining ─► join ─────► (proposals of about 1 MiB for each shard)
//	              └─ late┘
//
// Validate locates each partition and checks its batch, which stays a slice of the request's
// frame until its shard has copied it. A batch is joining if its transaction is not open in the
// partition yet, and late if the partition is being created or moved, or its shard changes
// leaders. Both kinds wait after the ready batches have been proposed, and so delay none of those.
//
// Shards report from their own goroutines into results, the only state that is shared. The last
// report, or the request's timeout, sends the response.
//
// Three things keep a producer's order when something goes wrong, all for one connection. Lanes
// queue proposals for a shard that is busy. Refusals fail the batches that follow a refused one.
// Those that follow one without an outcome are marked, so that the partition does not begin with them (inflight.go).
//
// The batches that `thermocline mirror` copies from another cluster have a validation of their
// own (mirror.go), and share the steps from propose on.
//
// Every bound is in limits.go.
package produce
