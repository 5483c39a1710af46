// Package source has what the schema formats share: files, JSON within limits, and the way in which
// incompatibilities are reported.
package source

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
)

const (
	// MaxDepth bounds the nesting of a schema's text, and of a record.
	MaxDepth = 200
	// MaxRecordBytes bounds the JSON of one decoded record. A few bytes can stand for any amount of it.
	MaxRecordBytes = 32 << 20
	// maxNumberBytes and maxExponent keep exact arithmetic on a number cheap.
	maxNumberBytes = 400
	maxExponent    = 400
)

// File is a schema that another one refers to, under the name by which it does.
type File struct{ Name, Text string }

// DecodeJSON reads one JSON value. Numbers are of the type json.Number.
func DecodeJSON(text []byte) (any, error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()

	var v any
	err := d.Decode(&v)

	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		before := text[:min(max(int(syntax.Offset)-1, 0), len(text))]
		line := 1 + bytes.Count(before, []byte("\n"))
		column := len(before) - bytes.LastIndexByte(before, '\n')
		return nil, fmt.Errorf("line %d, column %d: expected JSON, found an %w", line, column, err)
	}
	if err != nil {
		return nil, errors.New("expected JSON, found the end of the text")
	}

	if _, err := d.Token(); err != io.EOF {
		return nil, fmt.Errorf("expected one JSON value, found more after byte %d", d.InputOffset())
	}
	return v, checkLimits(v, 1)
}

func checkLimits(v any, depth int) error {
	if depth > MaxDepth {
		return fmt.Errorf("the JSON is nested more than %d levels deep", MaxDepth)
	}
	switch v := v.(type) {
	case map[string]any:
		for _, child := range v {
			if err := checkLimits(child, depth+1); err != nil {
				return err
			}
		}
	case []any:
		for _, child := range v {
			if err := checkLimits(child, depth+1); err != nil {
				return err
			}
		}
	case json.Number:
		_, exponent, _ := strings.Cut(strings.ToLower(string(v)), "e")
		if n, err := strconv.Atoi(cmp.Or(exponent, "0")); err != nil || n > maxExponent || n < -maxExponent || len(v) > maxNumberBytes {
			return fmt.Errorf("the number %.40s has more than %d digits, or an exponent beyond %d", v, maxNumberBytes, maxExponent)
		}
	}
	return nil
}

// leading are the keys that AppendJSON writes first, since they say what the rest is about.
var leading = map[string]int{"$schema": -5, "$id": -4, "name": -3, "namespace": -2, "type": -1}

// AppendJSON writes a value of DecodeJSON without spaces, and with its keys in a fixed order.
func AppendJSON(dst []byte, v any) []byte {
	switch v := v.(type) {
	case map[string]any:
		keys := slices.SortedFunc(maps.Keys(v), func(a, b string) int { return cmp.Or(leading[a]-leading[b], cmp.Compare(a, b)) })

		dst = append(dst, '{')
		for i, key := range keys {
			dst = AppendString(Comma(dst, i), key)
			dst = append(dst, ':')
			dst = AppendJSON(dst, v[key])
		}
		return append(dst, '}')
	case []any:
		dst = append(dst, '[')
		for i, item := range v {
			dst = AppendJSON(Comma(dst, i), item)
		}
		return append(dst, ']')
	case string:
		return AppendString(dst, v)
	case nil:
		return append(dst, "null"...)
	}
	return fmt.Append(dst, v)
}

// Comma appends a comma before each element of a list but the first.
func Comma(dst []byte, element int) []byte {
	if element > 0 {
		return append(dst, ',')
	}
	return dst
}

// AppendString writes a JSON string. What is not UTF-8 becomes U+FFFD.
func AppendString(dst []byte, s string) []byte {
	dst = append(dst, '"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			dst = append(dst, '\\', byte(r))
		case r == '\n':
			dst = append(dst, `\n`...)
		case r < ' ' || r >= 0x7f && r < 0xa0:
			dst = fmt.Appendf(dst, `\u%04x`, r)
		default:
			dst = append(dst, string(r)...)
		}
	}
	return append(dst, '"')
}

// Compact returns valid JSON without spaces between its tokens.
func Compact(text string) string {
	var b bytes.Buffer
	if json.Compact(&b, []byte(text)) != nil {
		return text
	}
	return b.String()
}

// Show is the beginning of a value, for a message.
func Show(v any) string { return fmt.Sprintf("%.60s", AppendJSON(nil, v)) }

// Problem is one reason why a reader's schema cannot read a writer's data.
type Problem struct {
	// Path leads to the field, as in "address.lines[]". It is empty for the schema as a whole.
	Path string
	Why  string
}

// Problems are the first few that were found.
type Problems []Problem

const (
	maxProblems  = 10
	maxPathBytes = 500
)

// Addf adds a problem at the present place.
func (p *Problems) Addf(format string, args ...any) {
	p.Below("", Problems{{Why: fmt.Sprintf(format, args...)}})
}

// Below adds the problems of a field, or with the step "[]" those of a list's items.
func (p *Problems) Below(step string, inner Problems) {
	for _, q := range inner {
		q.Path = Join(step, q.Path)
		if len(*p) < maxProblems && !slices.Contains(*p, q) {
			*p = append(*p, q)
		}
	}
}

// Join puts a step before a path.
func Join(step, path string) string {
	switch {
	case len(path) > maxPathBytes:
		return "…" + strings.TrimPrefix(path, "…")
	case step == "" || path == "" || path[0] == '[':
		return step + path
	}
	return step + "." + path
}

// FieldError is an error in a field of a schema or of a record.
type FieldError struct {
	path string
	err  error
}

// Error implements error.
func (e *FieldError) Error() string { return "field " + e.path + ": " + e.err.Error() }

// In says that an error, which may be nil, concerns a field.
func In(step string, err error) error {
	if err == nil {
		return nil
	}
	if inner, ok := err.(*FieldError); ok {
		return &FieldError{path: Join(step, inner.path), err: inner.err}
	}
	return &FieldError{path: step, err: err}
}

// Budget bounds the work of comparing two schemas, which can grow faster than their size.
type Budget struct{ steps, depth int }

const (
	maxSteps        = 2_000_000
	maxCompareDepth = 2000
)

// Spend counts steps, and tells whether they are within the budget.
func (b *Budget) Spend(steps int) bool {
	b.steps += steps
	return b.steps <= maxSteps
}

// Enter begins the comparison of two parts, which Leave ends. It tells whether that is within the budget.
func (b *Budget) Enter(steps int) bool {
	b.depth++
	if b.depth > maxCompareDepth {
		b.steps += maxSteps
	}
	return b.Spend(steps)
}

// Leave ends what Enter has begun.
func (b *Budget) Leave() { b.depth-- }

// Result returns the problems that were found, unless the budget ran out first.
func (b *Budget) Result(found Problems) Problems {
	if !b.Spend(0) {
		return Problems{{Why: "the schemas are too complex to compare: simplify them, or set the subject's level to NONE"}}
	}
	return found
}
