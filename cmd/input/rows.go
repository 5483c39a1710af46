package input

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"thermocline/cmd/text"
)

// rows splits lines into cells, as RFC 4180 says. Unlike encoding/csv it bounds the size of a
// row, and takes a quote inside a plain cell (5" disk) for text while it still refuses a quoted
// cell that is never closed.
type rows struct {
	// next returns the lines, and number is that of the last one.
	next      func() ([]byte, error)
	number    int
	delimiter byte
	// padded says that spaces follow each delimiter, and are no part of the cells.
	padded bool
	limit  int

	buffer []byte
	ends   []int
	cells  [][]byte
}

// read returns the cells of a row, valid until the next call, and the line where it begins.
func (r *rows) read() (cells [][]byte, first int, err error) {
	line, err := r.next()
	r.number++
	first = r.number
	r.buffer = r.buffer[:0]
	r.ends = r.ends[:0]

	for more := true; more && err == nil; {
		if r.padded {
			line = bytes.TrimLeft(line, " ")
		}
		if len(line) > 0 && line[0] == '"' {
			line, err = r.quoted(line[1:])
		}

		end := bytes.IndexByte(line, r.delimiter)
		more = end >= 0
		if more {
			r.buffer = append(r.buffer, line[:end]...)
			line = line[end+1:]
		} else {
			r.buffer = append(r.buffer, line...)
		}

		r.ends = append(r.ends, len(r.buffer))
		if len(r.ends) > maxColumns {
			err = fmt.Errorf("it has more than %d cells", maxColumns)
		}
	}

	r.cells = r.cells[:0]
	start := 0
	for _, end := range r.ends {
		r.cells = append(r.cells, r.buffer[start:end])
		start = end
	}
	return r.cells, first, err
}

// maxColumns is more than spreadsheets have, and bounds what a line of delimiters can cost.
const maxColumns = 100_000

// quoted reads a cell from after its opening quote, and returns what follows the closing one.
func (r *rows) quoted(line []byte) (rest []byte, err error) {
	for len(r.buffer) <= r.limit {
		before, after, closed := bytes.Cut(line, []byte(`"`))
		r.buffer = append(r.buffer, before...)
		switch {
		case !closed:
			r.buffer = append(r.buffer, '\n')
			r.number++
			if line, err = r.next(); errors.Is(err, io.EOF) {
				return nil, errors.New("a quoted cell is not closed: the input may be truncated")
			} else if err != nil {
				return nil, err
			}
		case len(after) > 0 && after[0] == '"':
			r.buffer = append(r.buffer, '"')
			line = after[1:]
		default:
			if after = bytes.TrimLeft(after, " "); len(after) > 0 && after[0] != r.delimiter {
				return nil, fmt.Errorf(`expected %q after a quoted cell, found %.20q: a quote inside one is written ""`, r.delimiter, after)
			}
			return after, nil
		}
	}
	return nil, text.ErrTooLong
}

// filled returns the number of cells up to the last one that is not blank.
func filled(cells [][]byte) int {
	n := len(cells)
	for n > 0 && len(bytes.TrimSpace(cells[n-1])) == 0 {
		n--
	}
	return n
}
