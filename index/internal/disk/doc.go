// Package disk keeps ranges of segments in files, so that reading them again needs no GET.
// Nothing depends on it. A file that is missing, damaged or slow costs a GET, and a full queue
// drops what it is offered.
//
// # Why no byte is wrong
//
// A segment's name is never used twice, so a file cannot be outdated, also not after a restore or
// in another store. A manifest decides which segment is read, and the cache has no say in that.
//
// Every byte that comes from the disk is checked. The checksums depend on the file's name and on
// the place in the file, so the contents of another file do not pass. That is why nothing is ever
// synced: what a crash leaves incomplete fails its checksums, and is removed.
//
// A sealed segment is checked while it is written, and stays in the page cache. Those pages may go to a
// socket unread (Cache.OpenSealed), as long as the file's stamp shows no change. Once the kernel has
// given a page up, it is read past the page cache and checked. That is asked again right before each send.
//
// Some file systems read through the page cache whatever they are asked. So a read has the kernel
// read nothing ahead, and a file in which it has found damage is sent no further.
//
// These cases are left to the consumer's own check of a batch's CRC:
//
//   - Another program writes to a file during a response.
//   - Another program's read brings damaged pages into the page cache.
//   - A page is given up in the microseconds before its send, and the disk has damaged it.
//   - On such a file system, damaged pages are sent between their read for another consumer and its check.
//
// # Erasure
//
// A file stays for one lease after the store was last known to have its segment. A HEAD renews
// the lease, and a segment that is not found loses its files at once. So one lease after a
// segment's deletion, no running broker has a copy. Shards' leaders count that time into the age
// of an erasure. Where the cache cannot vouch for its files, it says so itself (Cache.Overdue).
//
// With Options.RecentUploads no lease is renewed. Else a quiet cluster would collect a hundred thousand
// small files, and pay for a HEAD of each four times an hour, without anybody having asked for a cache.
//
// # Room
//
// Files are in one of three classes. A class may use the room that others leave, but when room is
// short, the oldest file goes from the first class that has more than its share.
//
//	class    share    has
//	fetched  1/4      what a GET has brought
//	reused   1/4      fetched files that were read again
//	sealed   1/2      segments that this broker has uploaded
//
// So a replay of any length takes a quarter of the room from the others at the most.
//
// # The log comes first
//
// The cache shrinks until Options.Reserve is free on its volume. It writes one piece at a time and
// waits for the disk, so no sync finds a backlog of its pages. While a
// log on its volume is being written, it rests three times as long as each write has taken.
//
// So a burst of writes fills the queue, and uploads are skipped. Once the queue is empty again, a
// backfill reads them from the store. It begins with the newest, which consumers will need last.
//
// # Files
//
// The name has all that a start must know. Numbers are hexadecimal. The sequence orders the
// files by age, and the class is 0 for fetched and 2 for sealed.
//
//	<version>-<sequence>-<class>-<shard>-<term>-<index>-<random>-<position>-<length>.cold
//
// The version is 1. The four numbers from the shard on are the segment's name. Any other file
// whose name ends in .cold is removed, and files with other endings are left alone.
//
//	0  data       the segment's bytes from the position on, and zeroes up to a multiple of 4 KiB
//	.  checksums  4 B for each block of 16 KiB of data, and zeroes up to a multiple of 4 KiB
//
// A checksum is little endian. It is the CRC32C of the file's name, the block's number in 8 bytes,
// and the block's data without the zeroes.
//
// # Goroutines
//
// One owns the directory, and is the only one that creates or removes files. One renews leases.
// One closes the files that responses have held. One backfills.
// One reads all files again and again, to find damage before a consumer does. Each read of a
// consumer has one, up to readsMax, so that its caller can leave it behind on a disk that hangs.
package disk
