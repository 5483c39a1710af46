package wal

import (
	"fmt"
	"path"
	"slices"
)

// fileSet says which files make the log whole, by use number. The log tells itself
// (kindFiles) in the first group of each file, and whenever it has changed. A file
// goes only once the log has said that it can do without, and has groups only once
// the file before has named it: so a start misses whatever somebody has removed.
type fileSet struct {
	oldest uint64 // the first file that is needed
	next   uint64 // the file that will follow the one this is written in, or 0
}

func (f fileSet) record() record {
	return record{kind: kindFiles, index: f.oldest, term: f.next}
}

// missing names a needed file that is not among live, or is 0.
func (f fileSet) missing(live []uint64) uint64 {
	for _, use := range []uint64{f.oldest, f.next} {
		if use != 0 && !slices.Contains(live, use) {
			return use
		}
	}
	return 0
}

// tellFiles puts the file set into the group, if the active file does not have it.
func (c *core) tellFiles() {
	if set := c.fileSet(c.active); c.active.off == blockSize || set != c.told {
		c.g.add(nil, set.record(), nil)
	}
}

// writeFiles writes a group to the end of f that tells the log's files and holds
// nothing else. Each file has a block for it that no other group takes.
func (c *core) writeFiles(f *logFile) error {
	use, start := c.checkBase(f)
	c.g.begin(f, use, start, 0)
	c.g.add(nil, c.fileSet(f).record(), nil)
	return c.write(0)
}

// checkFiles sees that no file is missing which the log has said to need.
func (l *recovery) checkFiles() error {
	if use := l.told.missing(l.uses); use != 0 {
		return &CorruptionError{File: path.Join(l.dir, liveName(use)), Expected: "the file, which the log needs", Found: fmt.Sprintf("%d others", len(l.uses))}
	}
	return nil
}
