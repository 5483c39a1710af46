package text

import (
	"bufio"
	"bytes"
	"errors"
	"io"
)

// ErrTooLong is the error of a line that is longer than its reader's limit.
var ErrTooLong = bufio.ErrTooLong

// LineEnds says what ends a line, beside LF and CR LF.
type LineEnds int

// The choices of LineEnds.
const (
	// LFOnly takes every other CR for data.
	LFOnly LineEnds = iota
	// CRWithoutLF lets CR end lines in an input that has no LF, as far as a line can reach.
	CRWithoutLF
	// AnyEnd lets every CR end a line.
	AnyEnd
)

// Lines reads lines within bounded memory.
type Lines struct {
	// Number is that of the line which Next has returned last, or has failed to read.
	Number int

	scanner  *bufio.Scanner
	from     *ending
	ends     LineEnds
	limit    int
	afterCR  bool
	searched int // bytes of the current line that have no end
}

// NewLines reads lines of up to limit bytes.
func NewLines(r io.Reader, ends LineEnds, limit int) *Lines {
	l := &Lines{from: &ending{Reader: r}, ends: ends, limit: limit}
	l.scanner = bufio.NewScanner(l.from)
	l.scanner.Buffer(make([]byte, min(limit, 64<<10)), limit+len("\r\n"))
	l.scanner.Split(l.split)
	return l
}

// Next returns a line without its end, valid until the next call, or io.EOF.
func (l *Lines) Next() ([]byte, error) {
	l.Number++
	if l.scanner.Scan() {
		return l.scanner.Bytes(), nil
	}
	if err := l.scanner.Err(); err != nil {
		return nil, err
	}
	return nil, io.EOF
}

func (l *Lines) split(data []byte, atEOF bool) (int, []byte, error) {
	if l.ends == CRWithoutLF {
		if bytes.IndexByte(data, '\n') >= 0 {
			l.ends = LFOnly
		} else if atEOF || len(data) > l.limit {
			l.ends = AnyEnd
		}
	}

	// A Scanner treats a failed read like the end of the input, and would pass half a line for a whole one.
	atEOF = atEOF && errors.Is(l.from.err, io.EOF)
	if l.ends != AnyEnd {
		return bufio.ScanLines(data, atEOF)
	}

	start := 0
	if l.afterCR && len(data) > 0 && data[0] == '\n' {
		start = 1
	}
	for i := max(start, l.searched); i < len(data); i++ {
		if c := data[i]; c == '\n' || c == '\r' {
			l.afterCR = c == '\r'
			l.searched = 0
			return i + 1, data[start:i], nil
		}
	}

	if atEOF && len(data) > start {
		return len(data), data[start:], nil
	}
	l.searched = len(data)
	return 0, nil, nil
}
