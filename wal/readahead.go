package wal

import "thermocline/wal/vfs"

// Writes go past the page cache, and a shard's entries lie between those of other shards, so the kernel
// sees no sequence in their reads. Without read-ahead a consumer that is far behind, or a sealer with a
// backlog, would wait for the disk at every entry.
const (
	// readAheadBytes is how much of a shard's log is requested ahead of a read.
	readAheadBytes = 8 << 20
	// readAheadEntries bounds the search when the entries are small.
	readAheadEntries = 4096
	// readAheadStep: only the last entry of a shard in each such part of a file starts read-ahead. That needs
	// no state for each reader, and a scattered read seldom starts any.
	readAheadStep = 2 << 20
	// readAheadGap is how many bytes of other shards are read along to save a request.
	readAheadGap = 64 << 10
)

// fileRange is a range of bytes in a log file.
type fileRange struct {
	file     *logFile
	from, to int64
}

// readAhead asks the file system for the entries that follow index.
func (l *Log) readAhead(id ShardID, index uint64) {
	for _, r := range l.rangesAfter(id, index) {
		vfs.WillRead(r.file.file, r.from, r.to-r.from)
	}
}

func (l *Log) rangesAfter(id ShardID, index uint64) (ranges []fileRange) {
	l.mu.RLock()
	defer l.mu.RUnlock()

	s := l.shards[id]
	if s == nil {
		return nil
	}

	this, next := s.log.get(index), s.log.get(index+1)
	if this == nil || next == nil || this.file == next.file && this.off/readAheadStep == next.off/readAheadStep {
		return nil
	}

	left := int64(readAheadBytes)
	for i := index + 1; left > 0 && i <= index+readAheadEntries; i++ {
		at := s.log.get(i)
		if at == nil {
			break
		}
		r := fileRange{at.file, int64(at.off), int64(at.off) + at.size()}
		if last := len(ranges) - 1; last >= 0 && ranges[last].file == r.file && r.from >= ranges[last].to && r.from-ranges[last].to <= readAheadGap {
			left -= r.to - ranges[last].to
			ranges[last].to = r.to
		} else {
			left -= at.size()
			ranges = append(ranges, r)
		}
	}
	return ranges
}
