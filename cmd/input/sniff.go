package input

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
)

// The sample from which delimiter and header are told.
const (
	sampleLines = 100
	sampleBytes = 1 << 20
)

// dialect is how a table is written.
type dialect struct {
	delimiter byte
	padded    bool
	// headerLine is where the header is, or the first row if there is none.
	headerLine int
	// titled says that text stands above it.
	titled bool
	// widerLine, if not 0, looks like the header of a wider table than that of headerLine.
	widerLine int
	// width is the most frequent number of cells, and agree the number of rows that have it.
	width, agree int
}

// delimiter returns that of --delimiter, or 0.
func (f *Format) delimiter() (byte, error) {
	switch d := f.Delimiter; {
	case d == "":
		return 0, nil
	case d == "tab" || d == `\t`:
		return '\t', nil
	case len(d) == 1 && !strings.Contains("\"\r\n", d):
		return d[0], nil
	}
	return 0, fmt.Errorf("--delimiter is one ASCII character or tab, not %q", f.Delimiter)
}

// excelHint is the first line with which a file tells Excel its delimiter.
var excelHint = regexp.MustCompile(`^"?sep=(.)"?[,;\t]*$`)

// sniff finds the dialect in which most rows of the sample have the same number of cells.
func (in *reading) sniff(sample [][]byte) (dialect, error) {
	candidates := []byte(",;\t|")
	if len(sample) > 0 {
		if m := excelHint.FindSubmatch(sample[0]); m != nil {
			candidates = m[1][:1]
			sample[0] = nil
		}
	}
	if given, _ := in.delimiter(); given != 0 {
		candidates = []byte{given}
	}

	best := in.tryDialect(sample, candidates[0])
	var rival byte
	for _, delimiter := range candidates[1:] {
		switch d := in.tryDialect(sample, delimiter); {
		case d.width == 1:
		case best.width == 1 || d.agree > best.agree:
			best = d
			rival = 0
		case d.agree == best.agree:
			rival = delimiter
		}
	}

	if rival != 0 {
		return best, fmt.Errorf("line %d: both %q and %q may separate the cells: name one with --delimiter", best.headerLine, best.delimiter, rival)
	}
	if best.widerLine != 0 {
		return best, fmt.Errorf("expected one header, found that line %d and the wider line %d may both be it: name one with --header-line", best.headerLine, best.widerLine)
	}
	return best, nil
}

// sampleRow is what tells a header from the rows around it.
type sampleRow struct {
	line          int
	cells, filled int
	// names says that the row could be a header: it has no numbers or dates.
	names bool
	// apart says that an empty row precedes it.
	apart bool
}

// widerHeader finds a table below the supposed header that has more columns than it, and returns the
// index of that table's header, or -1. So it is with exports that begin with lines of "label;value".
func widerHeader(all []sampleRow, header int) int {
	widest := header
	for i := header; i < len(all); i++ {
		if all[i].filled > all[widest].filled {
			widest = i
		}
	}

	below, fitting := all[widest+1:], 0
	for _, row := range below {
		if row.cells >= all[widest].filled {
			fitting++
		}
	}
	if widest == header || !all[widest].names || fitting == 0 || fitting*2 < len(below) {
		return -1
	}

	return widest
}

// areLabels reports whether each row is at most a label and its value.
func areLabels(rows []sampleRow) bool {
	return !slices.ContainsFunc(rows, func(r sampleRow) bool { return r.filled > 2 })
}

// tryDialect reads the sample with one delimiter.
func (in *reading) tryDialect(sample [][]byte, delimiter byte) dialect {
	d := dialect{delimiter: delimiter, width: 1, headerLine: max(in.HeaderLine, 1)}
	r := rows{delimiter: delimiter, padded: delimiter != ' ', limit: in.Limit}
	r.next = func() ([]byte, error) {
		if r.number >= len(sample) {
			return nil, io.EOF
		}
		return sample[r.number], nil
	}

	var all []sampleRow
	widths := map[int]int{}
	used := 0
	apart := false
	for r.number = d.headerLine - 1; r.number < len(sample); {
		cells, line, err := r.read()
		if err != nil || filled(cells) == 0 {
			apart = err == nil
			continue
		}

		values := valuesAmong(cells)
		all = append(all, sampleRow{
			line:   line,
			cells:  len(cells),
			filled: filled(cells),
			names:  values == nil || areYears(values),
			apart:  apart,
		})
		widths[len(cells)]++
		used = max(used, filled(cells))
		apart = false
	}

	for width, n := range widths {
		if width > 1 && (n > d.agree || n == d.agree && width > d.width) {
			d.width, d.agree = width, n
		}
	}
	if len(all) == 0 {
		return d
	}

	// A title has one cell, or far fewer than the table. So has every row of a single column,
	// in which a delimiter now and then is text.
	header := slices.IndexFunc(all, func(r sampleRow) bool { return r.filled > 1 && r.filled*2 > min(used, d.width) })
	if header < 0 || header > 0 && (d.agree < 2 || d.agree*2 <= len(all)-header) {
		header = 0
		d.width = min(d.width, all[0].filled)
	}

	if in.HeaderLine == 0 && in.Columns == nil {
		switch wider := widerHeader(all, header); {
		case wider < 0:
		case all[wider].apart && areLabels(all[:wider]):
			header = wider
			d.width = all[wider].filled
		default:
			d.widerLine = all[wider].line
		}
		d.headerLine = all[header].line
		d.titled = header > 0
	}

	line := sample[all[header].line-1]
	d.padded = delimiter != ' ' && d.width > 1 && bytes.Count(line, []byte{delimiter, ' '}) >= max(all[header].filled-1, 1)
	return d
}
