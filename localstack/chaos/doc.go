// Package chaos hurts a cluster of real processes, each on a host of its own (package
// hosts), while real clients use it, and checks all that they saw.
//
//	make chaos         a seeded schedule of every fault in faults.go
//	make availability  etcd away, then the store away, for ten minutes each; full links, and outages
//	make upgrade       rolling upgrade from an older revision, then a rolling restart
//	make alerts        Prometheus watches a cluster in which the alerts' faults are made
//	make growth        no faults: brokers with slow links are added, and the rate must follow
//
// Safety, checked at the end (verify.go): nothing acknowledged is lost, doubled or out of
// order; consumers of leaders and of followers were shown just what comes back from the
// store; no high watermark went back; groups skipped nothing and had one owner for each
// partition; transactions are whole; a job transformed each record once; a share group
// skipped nothing, and got no record again after its acknowledgement. The first of these is also checked every few steps.
//
// Liveness, checked at each step (schedule.go): every client gets on WHILE a fault lasts
// that the cluster is to bear, and a new one can make and use a topic; after any fault the
// cluster becomes whole by itself; no process ends or panics. In the end, every move is over.
//
// An operator holds the cluster to its word, during each fault and after it (operator.go):
//   - While `thermocline status` asks nobody to act, each partition of a probe topic takes a record
//     and gives its oldest one. So it does without a broker that `broker ok-to-stop` lets go, and
//     without a rack that status does not warn of.
//   - A broker that is ready after a start has all that was committed before (pages.go).
//   - Advice is carried out by its wording (advice.go), and the cluster must then be well. Advice that
//     the operator does not know fails the run, and so does advice to accept a loss.
//
// The seed's remainder by 4 decides the cluster's shape:
//
//	0  etcd of its own; two of the first three brokers share a rack
//	1  embedded etcd
//	2  etcd of its own; TLS and host names
//	3  embedded etcd; TLS and host names
//
// Brokers have a cache on their disks if the seed's remainder by 5 is 2 or more. With a list of faults, they have one if it names cache-rot.
//
// The seed decides the schedule, not how the processes interleave: it makes a failure
// likely again, not certain. So a run leaves in its folder timeline.log, the processes'
// and clients' logs, history.json with every call, the bucket and, if it has failed, the brokers'
// write-ahead logs, status and metrics; the gist of it is printed (explain.go).
package chaos
