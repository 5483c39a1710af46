// Package quota measures what clients take of one broker, and says how long they have to wait
// for it (KIP-13, KIP-124, KIP-599, KIP-612). As in Kafka a quota is set once for the cluster
// and holds on each broker by itself. Package access keeps quotas in the metadata, package wire
// tells clients the time and mutes their connections.
//
// Of each kind, a client has the first of these quotas that is set, and shares it with all
// that have the same names where the entity has a part (KIP-55):
//
//	user, client id      default user, client id      client id
//	user, default id     default user, default id     default id
//	user                 default user
//
// An account is a token bucket: it earns its rate, keeps what quota.window.num windows of
// quota.window.size.seconds earn, and may be overdrawn; the wait is the time that pays the
// debt. Kafka's sampled rates give the same mean, in bursts and long pauses.
package quota
