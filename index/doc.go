// Package index finds and reads what is in the object store: by offset, by
// timestamp, by leader epoch. It needs nothing but a store and a manifest.
//
// # From an offset to bytes
//
// A manifest's newest segments are level 0: their directories are loaded once
// and kept (Warm, Learn). Older ones are in runs. There the fence block is
// chosen by the first keys that the manifest keeps, the block names the page,
// the page names object, position and length of a piece of at most 1 MiB (more
// only for one larger batch): three GETs with everything cold, and one more
// for each level of inner runs (package tiering has the figures). By time it is
// the same path along the entries' own maximum timestamps.
//
// A partition that has moved has its older records in the objects of former shards
// (Partition.Loans). Each of these stretches is found in the same way, by that shard's manifest.
//
// # Transactions
//
// Who reads committed records gets with them the aborted transactions that they may
// belong to. Each segment tells of those whose markers it has, and which are open at its
// end: so a look-up goes on to later segments only while something is open. It is made
// only for data that has transactional batches, which is known when it has been verified.
//
// # Memory
//
// Three caches, each bounded in bytes: directories, index blocks (fences,
// pages, partition indexes), and data. Data is admitted by bytes before a GET
// begins. A GET for data fetches a span: neighbouring pieces of one segment, with the small
// gaps between them. A piece is found in any span that covers it, also in a gap.
// Spans that a sequential reader has passed are dropped first, then the least
// recently used, and read-ahead that nobody has come for last. Responses hold up to half of
// the data cache, and get copies beyond that (held.go).
//
// # The local disk
//
// With Options.Disk, a span is read from files as far as they have it, and what a GET brings
// is offered to them (disk.go). So is each segment that this broker seals (Reader.Keep). A span
// from the disk has passed that one's checksums, so its batches' CRCs are not computed again.
//
// A request with Files first looks for its batches in the page cache (files.go). Such an answer is
// ranges of open files. It takes no memory and begins no read-ahead.
//
// # GETs
//
// Equal requests share one: the first makes the cache entry, the others wait
// for it. The GET belongs to the Reader and not to its caller: a fetch that
// times out leaves it running, within LoadTimeout, and the next fetch finds it.
// Everything that arrives is verified by checksum before anyone sees it.
// Connections are given out in order, and a GET that takes longer than it should
// gives its one to who waits: objects that hang do not stop the reading of others.
// Such an object is then tried by one GET at a time (hanging.go). One GET of all such objects
// gets a longer turn, and GETs that end tell how long the store takes now (speed.go).
//
// A GET that takes longer than all but a few of its size is asked for once more, on a
// connection that nobody waits for; the first answer counts. That is one GET in twenty at
// the most, so that a store which is slow as a whole has no more to do (hedge.go).
//
// While producers need the machine, read-ahead keeps to a Pace that others set. What a
// reader waits for does not: whoever asks is held back before (ingest).
//
// # Read-ahead
//
// A stream is one sequential reader of one partition. Before it reads, it lists the pieces that it
// needs now, and from time to time those of its window (lister.go). All streams' windows last for
// equally long, so memory goes to the busy ones.
//
// The delay of a GET is worth megabytes: on a connection of 80 MB/s and 30 ms, GETs of 1 MiB
// bring half of what those of 4 MiB do. So a GET takes along what anybody has listed next to it,
// until it has about 4 MiB (merge.go).
//
// With thousands of streams, the cache cannot keep an extent of 1 MiB for each. A stream then takes a
// whole extent at once, or else fetches it in slices. It remembers where its next batch begins, and a
// slice has the whole batches from there that fit into its share.
//
// Only what a consumer has got counts as read (Data.Sent). Else what a response had no room for
// would leave the cache first, and be fetched twice.
//
// # Fetches
//
// A Fetcher reads all partitions of a consumer's fetch together, in passes (pass.go). A pass
//
//  1. queues the partitions: those first that have had no turn in this round, and of those the oldest;
//  2. chooses as many as would fill the response (choose.go);
//  3. lists their pieces, so that neighbours share a GET, and waits for those GETs;
//  4. reads what is there, and leaves a read behind for each partition that is not;
//  5. cuts the reads to the response, oldest batches first (cut.go).
//
// It keeps these rules:
//
//   - No partition gets a second turn while another has had none.
//   - A response is small where it would cover much event time (response_size.go).
//   - A partition is late once a GET of its object has taken 2 s, or has failed. Nobody waits for it then.
//   - With FetchRead.MaxDrift, no batch is sent that begins more than that after the slowest partition's
//     next one. The slowest is never held back, so some partition always goes on.
//
// The slowest is one that can go on. Partitions do not count that are late, have no believable timestamps, or
// go back to the same offset again and again. One that has left the fetch counts for 2 s (consumer.go).
//
// # What is lost
//
// An object that is missing or damaged costs what lies in it and nothing else.
// Look-ups of an epoch and of the greatest timestamp pass over it. One by time fails if its
// record may be in there: the partition has a gap, and the object reaches that time (unlisted.go).
// A read compares offsets: where the
// next extent begins later than expected, it looks for a lost object in between,
// and answers with an error that names it. A run is lost only if its second copy is too, and the fence
// object only together with a run (lost_fences.go).
//
// An object that hangs or is refused is not lost. A look-up passes over such a segment only if the
// partition's offsets have no gap there (recent.go).
//
// # Parts
//
// link brings verified ranges; catalog and its cursors tell where data lies; dataCache holds
// it; readAhead lists and fetches for streams. Reader answers with these, and Fetcher asks a Reader.
//
// Goroutines: one for each GET under way or admitted and waiting for a connection, and one
// that begins read-ahead. A Fetcher has one for each read that waits for the store. All end with Close.
package index
