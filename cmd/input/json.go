package input

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf8"

	"thermocline/cmd/text"
)

// jsonTokens finds where values end, and leaves their grammar to encoding/json. A json.Decoder
// cannot bound the size of a value, or tell its line.
type jsonTokens struct {
	line, nextLine int // of the last token, and of what follows it
	afterCR        bool
	// opens says that a "[" is a token of its own, and not the start of a value.
	opens bool
	limit int
	end   valueEnd
}

// errIncomplete is a value whose end is not within the limit.
type errIncomplete struct{ start []byte }

func (errIncomplete) Error() string { return "incomplete" }

func (t *jsonTokens) countLines(b []byte) {
	for _, c := range b {
		if c == '\r' || c == '\n' && !t.afterCR {
			t.nextLine++
		}
		t.afterCR = c == '\r'
	}
}

// split is a bufio.SplitFunc that returns values and the punctuation between them.
func (t *jsonTokens) split(data []byte, atEOF bool) (int, []byte, error) {
	// Joined files have byte-order marks between values; RFC 7464 has record separators.
	rest := skipSpace(data)
	const startOfMark, recordSeparator = 0xef, 0x1e
	if len(rest) > 0 && (rest[0] == startOfMark || rest[0] == recordSeparator) {
		rest = bytes.TrimLeft(rest, " \t\r\n\x1e\ufeff")
		t.end = valueEnd{}
	}

	skipped := len(data) - len(rest)
	t.countLines(data[:skipped])
	t.line = t.nextLine
	if len(rest) == 0 {
		return skipped, nil, nil
	}

	n := 1
	if c := rest[0]; c != ',' && c != ']' && (c != '[' || !t.opens) {
		n = t.end.find(rest)
	}
	switch {
	case n > t.limit || n < 0 && len(rest) > t.limit:
		return 0, nil, errIncomplete{rest[:t.limit]}
	case n < 0 && !atEOF:
		return skipped, nil, nil
	case n < 0:
		n = len(rest)
	}

	t.end = valueEnd{}
	t.afterCR = false
	if bytes.IndexByte(rest[:n], '\n') >= 0 || bytes.IndexByte(rest[:n], '\r') >= 0 {
		t.countLines(rest[:n])
	}
	return skipped + n, rest[:n], nil
}

func skipSpace(b []byte) []byte {
	for len(b) > 0 && (b[0] == ' ' || b[0] == '\n' || b[0] == '\r' || b[0] == '\t') {
		b = b[1:]
	}
	return b
}

// structural marks the bytes that can end a value or a string.
var structural = [256]bool{'"': true, '\\': true, '{': true, '}': true, '[': true, ']': true, '\n': true, '\r': true, '\t': true}

// valueEnd looks for the end of a value, and can go on when more of it has arrived.
type valueEnd struct {
	at, depth int
	inString  bool
}

// find returns the length of the value at the start of b, or -1 if it may go on. Of what is
// not JSON it returns enough to show the mistake.
func (v *valueEnd) find(b []byte) int {
	if c := b[0]; c != '{' && c != '[' && c != '"' {
		from := max(v.at, 1)
		for i, c := range b[from:] {
			if structural[c] || c == ',' || c == ' ' {
				return from + i
			}
		}
		v.at = len(b)
		return -1
	}

	i := v.at
	depth := v.depth
	inString := v.inString
	for ; i < len(b); i++ {
		c := b[i]
		if !structural[c] {
			continue
		}
		switch {
		case c == '"':
			inString = !inString
		case inString && c == '\\':
			i++
		case inString && c < ' ':
			return i + 1
		case inString:
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		}
		if depth == 0 && !inString {
			return i + 1
		}
	}

	*v = valueEnd{at: i, depth: depth, inString: inString}
	return -1
}

// jsonLayout follows the arrays around the records. If the input begins with one, the elements
// of its arrays are the records; otherwise every value is one, also an array.
type jsonLayout struct {
	arrays, openedAt int // openedAt is a line, and 0 between arrays
	previous         byte
	// mixed says that an element was no object.
	mixed bool
}

// next takes a token, and reports whether it is a record.
func (l *jsonLayout) next(token []byte, line int) (isRecord bool, err error) {
	c := token[0]
	previous := l.previous
	l.previous = c

	switch inArray := l.openedAt > 0; {
	case c == '[' && !inArray && (l.arrays > 0 || previous == 0):
		l.arrays = l.arrays + 1
		l.openedAt = line
	case c == ']' && inArray && previous != ',':
		l.openedAt = 0
	case c == ',' && inArray && previous != ',' && previous != '[':
	case c == ',' || c == ']':
		return false, fmt.Errorf("line %d is not JSON: expected a value, found %q", line, c)
	case inArray && previous != ',' && previous != '[':
		return false, fmt.Errorf("line %d is not JSON: expected a comma or the end of the array, found %.20q", line, token)
	default:
		isRecord = true
		l.previous = 'v'
		l.mixed = l.mixed || c != '{'
	}

	if l.mixed && (l.arrays > 1 || l.arrays == 1 && isRecord && l.openedAt == 0) {
		return false, fmt.Errorf("line %d: more follows the first array, whose elements were taken as records. To publish each line as one record, use --input lines", line)
	}
	return isRecord, nil
}

// readJSON takes values one after the other (a line each, or not) or arrays of them. A record's
// value is its text, byte for byte.
func (in *reading) readJSON(r io.Reader) error {
	buffered := bufio.NewReader(r)
	if start, _ := buffered.Peek(2); bytes.IndexByte(start, 0) >= 0 {
		start, _ = buffered.Peek(4)
		return text.NotUTF8("line 1", cmp.Or(text.Guess(start), "utf-16le"))
	}

	tokens := &jsonTokens{nextLine: 1, opens: true, limit: in.Limit}
	scanner := bufio.NewScanner(buffered)
	scanner.Buffer(make([]byte, min(in.Limit, 64<<10)), in.Limit+1)
	scanner.Split(tokens.split)

	var layout jsonLayout
	at := Position{Index: 1}
	for scanner.Scan() {
		at.Line = tokens.line
		isRecord, err := layout.next(scanner.Bytes(), at.Line)
		if err != nil {
			return err
		}
		tokens.opens = layout.arrays > 0 && layout.openedAt == 0
		if !isRecord {
			continue
		}

		if err := scanner.Err(); err != nil { // the value may be cut short
			return in.failed(at, err)
		}
		if !json.Valid(scanner.Bytes()) {
			return notJSON(at, scanner.Bytes())
		}

		record := Record{Key: in.Key, Value: bytes.Clone(scanner.Bytes()), At: at}
		if err := in.completeJSON(&record); err != nil {
			return fmt.Errorf("%v: %w", at, err)
		}
		if err := in.emit(record); err != nil {
			return err
		}
		at.Index++
	}

	at.Line = tokens.line
	if long, ok := errors.AsType[errIncomplete](scanner.Err()); ok {
		// One missing bracket makes all the rest look like a single value.
		if err := json.NewDecoder(bytes.NewReader(long.start)).Decode(new(json.RawMessage)); errors.As(err, new(*json.SyntaxError)) {
			return notJSON(at, long.start)
		}
		return in.failed(at, text.ErrTooLong)
	}
	if err := scanner.Err(); err != nil {
		return in.failed(at, err)
	}

	if layout.openedAt > 0 {
		return fmt.Errorf("the array that begins on line %d is not closed: the input ends after %d records, and may be truncated", layout.openedAt, at.Index-1)
	}
	return nil
}

func notJSON(at Position, b []byte) error {
	err := json.Unmarshal(b, new(json.RawMessage))
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		if more := bytes.Count(b[:max(syntax.Offset-1, 0)], []byte("\n")); more > 0 {
			err = fmt.Errorf("%w on line %d", err, at.Line+more)
		}
	}
	return fmt.Errorf("%v is not JSON: %w", at, err)
}

// completeJSON gives a record the key and the timestamp that its value has.
func (in *reading) completeJSON(r *Record) error {
	var key, stamp []byte
	var err error
	if in.KeyField != "" || in.TimestampField != "" {
		key, stamp = lookup(r.Value, in.KeyField, in.TimestampField)
	}

	if in.KeyField != "" {
		if key == nil {
			return missing(r.Value, in.KeyField, "--key-field")
		}
		if !utf8.Valid(key) && in.Encoding != text.Raw {
			return text.NotUTF8("the key", "windows-1252")
		}
		if string(key) != "null" {
			if r.Key, err = unquoted(key); err != nil {
				return err
			}
		}
	}

	if in.TimestampField != "" {
		if stamp == nil {
			return missing(r.Value, in.TimestampField, "--timestamp-field")
		}
		if stamp, err = unquoted(stamp); err == nil {
			r.TimestampText = string(stamp)
			r.Timestamp, err = in.timestamp(r.TimestampText)
		}
		if err != nil {
			return err
		}
	}

	in.doubtEncoding(r.At, r.Value)
	if in.isNull(r.Value) {
		r.Value = nil
	}
	return nil
}

// Field returns what a JSON value has at a path such as a.b or a.0: the text of a string, and
// any other value as it is written.
func Field(value []byte, path string) (_ []byte, ok bool) {
	if !json.Valid(value) {
		return nil, false
	}

	found, _ := lookup(bytes.TrimSpace(value), path, "")
	if found == nil {
		return nil, false
	}
	found, err := unquoted(found)
	return found, err == nil
}

// missing says which fields a value has instead.
func missing(value []byte, path, flag string) error {
	if value[0] != '{' {
		return fmt.Errorf("%s needs an object, found %.40q", flag, value)
	}
	var names []string
	members(value, func(name, _ []byte) { names = append(names, string(name)) })
	return fmt.Errorf("no field %q for %s: it has %.300s (write a nested field as a.b)", path, flag, strings.Join(names, ", "))
}

// lookup finds the values at two paths in one pass over valid JSON. It prefers a field whose own
// name has the dots. Of two fields of one name the last counts, as in most parsers.
func lookup(value []byte, first, second string) (_, _ []byte) {
	var found [2][]byte
	var exact [2]bool
	members(value, func(name, member []byte) {
		for i, path := range [2]string{first, second} {
			if string(name) == path {
				found[i], exact[i] = member, true
			} else if len(name) < len(path) && path[len(name)] == '.' && path[:len(name)] == string(name) && !exact[i] {
				if inner, _ := lookup(member, path[len(name)+1:], ""); inner != nil {
					found[i] = inner
				}
			}
		}
	})
	return found[0], found[1]
}

// members visits the fields of a valid object, or the elements of a valid array by their index.
func members(value []byte, visit func(name, member []byte)) {
	if value[0] != '{' && value[0] != '[' {
		return
	}
	rest := skipSpace(value[1:])

	take := func() []byte { // a value, and the colon or comma after it
		token := rest[:new(valueEnd).find(rest)]
		if rest = skipSpace(rest[len(token):]); len(rest) > 1 {
			rest = skipSpace(rest[1:])
		}
		return token
	}

	for i := 0; len(rest) > 1; i++ {
		if value[0] == '[' {
			visit([]byte(strconv.Itoa(i)), take())
			continue
		}
		name, _ := unquoted(take()) // a name that is no text matches no path
		visit(name, take())
	}
}

// unquoted returns the text of a string, and any other value as it is written.
func unquoted(value []byte) ([]byte, error) {
	if value[0] != '"' {
		return value, nil
	}
	if bytes.IndexByte(value, '\\') < 0 {
		return value[1 : len(value)-1], nil
	}

	var s string
	err := json.Unmarshal(value, &s)
	written := bytes.Count(value, []byte("\ufffd")) + bytes.Count(bytes.ToLower(value), []byte(`\ufffd`))
	if strings.Count(s, "\ufffd") > written && err == nil || !utf8.Valid(value) {
		err = fmt.Errorf("the string %.60q is not valid Unicode", value)
	}
	return []byte(s), err
}
