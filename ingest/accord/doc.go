// Package accord is how brokers speak about transactions. Leaders of partitions and
// coordinators of groups ask the transaction's coordinator whether they take part (Join),
// and it has all who do told that the transaction has ended (Tell). Wherever the other
// one is, the way is the same; here it is a call, elsewhere a question over a
// transport.Talk.
//
// # Joining
//
// A Join goes to who leads the shard of the transactional id's slot. While that moves it
// is asked again, at once when another leader is heard of. Each is a question of its own:
// the coordinator may hold one for a while, and the others' answers go past it.
//
// # Ending
//
// The end of a transaction is an errand to each shard that has partitions or groups of
// it. Errands to a shard are gathered: up to errandsMost questions are under way to each,
// and what comes meanwhile goes with the next. The leader proposes all markers of a
// question at once. What was not done is tried again after a pause, which grows, or when
// leadership has changed somewhere. A shard that is stuck so keeps only its own errands.
//
// A partition counts as done when its marker is acknowledged, or when the metadata say
// that its topic was deleted. A topic that is merely missing may come back: of such a one
// every shard is asked, and has to say that it has no such partition, and the metadata
// store that it has no such topic.
//
// Errands end with the coordinator's term; the next one has them anew. Whoever hears of
// an end twice changes nothing.
//
// # Questions
//
// A question begins with two bytes: version (1) and kind. Numbers are unsigned varints but
// where a size is given; strings have their length before them.
//
//	kind 1, join:
//	     transactional id
//	     producer id
//	     producer epoch
//	   1 1: what does not take part yet is added, else 0
//	     group, or nothing
//	     number of partitions, then for each:
//	  16   topic id
//	       topic name
//	       partition
//
//	kind 2, ends in one shard:
//	     shard
//	     number of ends, then for each:
//	       producer id
//	       epoch
//	       number of the transaction
//	   1   1: it is committed, 0: aborted
//	       coordinator's epoch
//	       how many partitions and how many slots of groups take part in all
//	       number of partitions here, then for each:
//	  16     topic id
//	         partition
//	       number of groups here, then each
//
//	kind 3, to be passed on (Relay):
//	   8 the replica that it is for, little-endian
//	     a question of another kind
//
// An answer begins with its version (1). Of a question that is not understood it has
// nothing more. Errors are Kafka's numbers, 0 for none.
//
//	kind 1: error, transaction's number, group's error, number of partitions, error of each
//
//	kind 2: a byte for each partition and group, in the question's order; nothing if the
//	        shard is not led here: 0 not done, 1 done, 2 there is no such partition
//
//	kind 3: that replica's answer; nothing if it gave none
package accord
