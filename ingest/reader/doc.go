// Package reader is how a broker without log and shards (role: reader) learns what
// partitions have in the object store: it asks their leaders, each time that a consumer
// fetches, and reads the store by itself.
//
// # Nothing is remembered
//
// Bounds are asked for after the fetch has come, so that what a reader sends is what the
// leader would send: nothing deleted, nothing that is not acknowledged, and of the topic
// that has the name now. Only a shard's manifest is kept, by its digest, and sent again
// when it has changed. So a reader costs its leaders some 30 bytes for each partition of
// each fetch, whatever the number of partitions in the cluster. Fetches that come while a
// question is under way share the next one.
//
// # Questions
//
// They go over a transport.Line, which proves who asks. An empty question is a sign of
// life and has an empty answer. Others begin with two bytes: version (1 to 4) and kind.
// Numbers are unsigned varints but where a size is given.
//
//	kind 1, bounds: number of shards, then for each:
//	     shard
//	  16 digest of the manifest that the reader has, or zeros
//	     number of partitions, then for each:
//	  16   topic id
//	       partition
//	       from version 2 on: 0, or one more than the offset from which on committed
//	         records are read
//	       from version 4 on: the kind of Visit, and the offset of that fetch or 0
//
//	kind 2, a block of producer ids, always of version 1: nothing more
//
// An answer begins with the question's version. To a question that is not understood it
// has nothing but the newest version that is: the reader asks again in that one. An older
// reader is told that nobody leads a shard that has had transactions: it would show what
// was aborted.
//
//	kind 1: for each shard, in the question's order:
//	   1 0: not led here, and nothing more; 1: the reader has the manifest; 2: it follows:
//	  16   digest: the first bytes of its SHA-256
//	       length, and the manifest as package tiering/format writes it
//	     then for each partition:
//	   1   bit 0: it exists, else nothing more; bit 1: compaction may have left gaps;
//	       bit 2: aborted transactions follow; bit 3: loans do;
//	       bit 4, from version 3 on: compaction has finished up to some offset
//	       number inside the shard, log start, tiered end, high watermark, last stable
//	       offset; with bit 4 that offset; leader epoch
//	       with bit 3: number of loans, then shard, number there, end and tiered index of each
//	       with bit 2: number of transactions, then producer id, first offset and marker's
//	         offset of each: those that the leader's state knows of, not the store
//
//	kind 2: the first id; nothing if there is none to be had now
package reader
