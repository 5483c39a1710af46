// Package access keeps ACLs and quotas: it has them in the metadata, puts them in force on this
// broker as its view hears of them, and answers the API keys that read and change them, one file
// each. While the metadata store is away, those last heard of hold.
//
// Both are dynamic configs of kinds of their own. So cuts and restores carry them, also those
// made by a binary that knows neither:
//
//	configs/acl/HASH      one ACL: type, pattern, operation and permission as the protocol's
//	                      numbers, in decimal; name, principal, host. HASH stands for all
//	                      seven: an ACL that is created twice is one row, without any guard.
//	configs/quota/ENTITY  the quotas of one quota.Entity, by Kafka's names, in decimal.
package access
