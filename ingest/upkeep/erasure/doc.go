// Package erasure gives a deadline to records that were deleted, have expired or were compacted away:
// within it they leave the bucket, also where they share objects with records that stay. A shard's leader
// runs it; package tiering rewrites and deletes the objects.
//
// A removal passes three stages:
//
//	pending    it was noticed, and waits for half of the time, so that one purge serves many
//	purging    run after run, what is needed is moved out of the segments that hold removed records
//	deleting   those segments wait as garbage, for readers and for restores, and then for brokers' caches
//
// The stage is kept in the bucket, so a new leader goes on where the last one was:
//
//	<cluster>/erasure/<shard>.json
//	{"digest":…,"pending":…,"purging":…,"after":…,"deleting":[{"since":…,"index":…,"purged":…,"deleted":…}],"scrubbed":…,"crc32c":…}
//
// Times are Unix milliseconds, and crc32c is of the object without it and scrubbed. The object is overwritten,
// and nothing rests on it but the schedule and the metric: without it, whatever was ever removed counts as
// pending from then on, and if it is damaged, that is purged at once. A shard in which nothing was ever
// removed has none, unless it was promoted. The member deleted is there only while a broker has a cache on its disk.
//
// A copy keeps what its cluster has deleted. Once it is promoted, that counts as removed at the promotion,
// until a scrub has deleted it. The member scrubbed then has the time of the promotion.
package erasure
