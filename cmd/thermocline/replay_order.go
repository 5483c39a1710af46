package main

import (
	"fmt"
	"io"
	"time"

	"thermocline/cmd/cli"
	"thermocline/ingest/replay"
)

// The words of replay's --order.
const (
	partitionOrder = "partition"
	timeOrder      = "time"
)

const timeOrderHelp = `--order time merges all partitions of all topics by timestamp. Equal timestamps go by
the topic's name, and then by partition. Each partition keeps its own order: a record
whose timestamp is too low or absent follows its predecessor at once, and one whose
timestamp is too high holds back the rest of its partition. A note at the end says how
many records were out of order, and which record held back the most.

A merge takes about 500 MB of memory at most, however long the topics are. Two things
can exceed that: each partition needs a few kB, and a record or batch of tens of MB needs
several times its size while it is unpacked, as up to 16 are at once. Up to 2 MB of each
partition are read ahead, the first of them before any record is written. What does not
fit into memory waits in files in TMPDIR, which should be on a disk. They are compressed
lightly, so they can be larger than the same records in the store.`

// tellDisorder warns who expects a merge to be sorted, and names the record to look at.
func tellDisorder(out io.Writer, d replay.Disorder) {
	if d.Late == 0 {
		return
	}

	at := time.UnixMilli(d.Worst.Timestamp).UTC().Format(time.RFC3339Nano)
	_, _ = fmt.Fprintf(out, "note: %s came after a later one, since each partition keeps its own order. "+
		"The most, %d, were held back by %s/%d offset %d, whose timestamp is %s\n",
		counted(d.Late, "record"), d.Held, cli.Shown(d.Worst.Topic), d.Worst.Partition, d.Worst.Offset, at)
}
