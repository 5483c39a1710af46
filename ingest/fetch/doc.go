// Package fetch serves Kafka's Fetch and ShareFetch requests, from the tail of the log and from the object store.
//
// A fetch is a row of steps, each in the file of its name. Handler.serve calls them, and each
// hands a value to the next:
//
//	request ─ session ─► selection    which partitions, and in what order
//	                        │
//	      ┌─────────────► locate      the client's right, the replica, and one View
//	      │                 │ locations
//	      │               plan ─────► background: the cold read and checks, which wake the wait
//	      │                 │ plan    what to send of each partition, and what waiting can bring
//	      └─ not enough ── wait
//	                        │ plan
//	                      load        pins or copies the batches, within the memory for responses
//	                        │ loaded
//	                      encode      the response, with the stored bytes spliced in uncopied
//
// Planning reads no stored bytes and never blocks, so a slow partition delays no other. Each
// pass builds a new plan. What outlasts a pass has one owner: the session what the client was
// sent, background the read and checks under way, and poll the timer and the subscriptions.
//
// A fetch has one cold read for all its partitions that are in the store. An index.Fetcher decides
// which of them get how much, and remembers their turns for each connection.
//
// A waiting fetch does not keep its decoded request. It plans again within a second even if
// nothing wakes it, because leadership, rights and topic names change without a log entry.
//
// A consumer with a rack may be sent to a follower or a reader instead (redirect.go, KIP-392).
// A reader has no replicas, so there locate gets its Views from the partitions' leaders.
//
// ShareFetch and ShareAcknowledge (KIP-932) are in the files named share. A share fetch plans and
// loads as above, from the first available offset that the group's delivery.Machine names. Then it
// acquires what is still available, has the leader confirmed, and sends the batches that it has
// acquired records of. Only leaders serve it.
//
// Every bound is in limits.go.
package fetch
