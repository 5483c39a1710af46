package schemalog

import (
	"bufio"
	"io"
	"log/slog"
	"math"
	"os"
)

// asideSuffix ends the name of a copy whose history is not the bucket's.
const asideSuffix = ".other"

// localCopy is the log's beginning in a file. Nothing depends on it, so after a failure it is only closed.
type localCopy struct {
	file *os.File // nil if there is none, or no more is written
	log  *slog.Logger
}

// openLocalCopy passes the file's lines to apply, and cuts the file off where that refuses one.
func openLocalCopy(path string, log *slog.Logger, apply func(line []byte) bool) *localCopy {
	c := &localCopy{log: log}
	if path == "" {
		return c
	}

	var err error
	if c.file, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600); err == nil {
		err = c.file.Truncate(c.each(apply))
	}
	c.check(err)
	return c
}

// each calls take with whole lines until it returns false, and returns the bytes of those that it took.
func (c *localCopy) each(take func(line []byte) bool) (size int64) {
	if c.file == nil {
		return 0
	}
	for r := bufio.NewReader(io.NewSectionReader(c.file, 0, math.MaxInt64)); ; {
		line, err := r.ReadBytes('\n')
		if err != nil || !take(line) {
			return size
		}
		size += int64(len(line))
	}
}

func (c *localCopy) append(line []byte) {
	if c.file != nil {
		_, err := c.file.Write(line)
		c.check(err)
	}
}

// setAside keeps the file for the operator, and begins an empty one.
func (c *localCopy) setAside() {
	if c.file == nil {
		return
	}

	path := c.file.Name()
	c.close()
	c.check(os.Rename(path, path+asideSuffix))
	*c = *openLocalCopy(path, c.log, func([]byte) bool { return false })
}

func (c *localCopy) check(err error) {
	if err != nil {
		c.log.Warn("the local copy of the schema registry cannot be written: after a restart this broker needs the object store to serve newer schemas", "error", err)
		c.close()
	}
}

func (c *localCopy) close() {
	if c.file != nil {
		_ = c.file.Close() // nothing depends on what was written
		c.file = nil
	}
}
