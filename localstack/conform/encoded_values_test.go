package conform

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"
)

// generatedValue is one value: as a file has it, and as each decoder must give it back.
type generatedValue struct {
	// cell is how CSV writes it, and literal how JSON does.
	cell, literal string
	// ours is what consume --decode prints for it, and python what decode.py does. Both are JSON.
	ours, python string
}

// fieldType is a type of field. A format whose name for it is empty does not have it.
type fieldType struct {
	avro, protobuf, jsonSchema string
	generate                   func(*valueGenerator) generatedValue
}

// valueGenerator makes the values of one file.
type valueGenerator struct {
	*rand.Rand
	isProtobuf bool
	// zone and layout are what --timezone and --timestamp-format say. The latter may be empty.
	zone   *time.Location
	layout string
}

func logical(base, name string) string {
	return fmt.Sprintf(`{"type":%q,"logicalType":%q}`, base, name)
}

var fieldTypes = []fieldType{
	{`"string"`, "string", `{"type":"string"}`, (*valueGenerator).text},
	{`"boolean"`, "bool", `{"type":"boolean"}`, (*valueGenerator).boolean},
	{`"int"`, "sint32", `{"type":"integer"}`, (*valueGenerator).int32},
	{`"long"`, "int64", `{"type":"integer"}`, (*valueGenerator).int64},
	{`"double"`, "double", `{"type":"number"}`, (*valueGenerator).double},
	{`["null","int"]`, "", "", (*valueGenerator).optional},
	{`"bytes"`, "", "", (*valueGenerator).bytes},
	{`{"type":"bytes","logicalType":"decimal","precision":24,"scale":4}`, "", "", (*valueGenerator).decimal},
	{logical("int", "date"), "google.type.Date", "", (*valueGenerator).date},
	{logical("long", "timestamp-millis"), "", "", func(g *valueGenerator) generatedValue { return g.instant(time.Millisecond) }},
	{logical("long", "timestamp-micros"), "google.protobuf.Timestamp", "", func(g *valueGenerator) generatedValue { return g.instant(time.Microsecond) }},
	{logical("long", "local-timestamp-millis"), "", "", (*valueGenerator).localTime},
	{`{"type":"array","items":` + logical("long", "timestamp-micros") + `}`, "repeated google.protobuf.Timestamp", "", (*valueGenerator).instants},
}

func oneOf[T any](g *valueGenerator, choices ...T) T { return choices[g.IntN(len(choices))] }

func jsonString(s string) string {
	b, _ := json.Marshal(s) // every string has a JSON form
	return string(b)
}

// same is a value that looks alike everywhere.
func same(literal string) generatedValue { return generatedValue{literal, literal, literal, literal} }

func (g *valueGenerator) text() generatedValue {
	var s string
	for range g.IntN(6) {
		s += oneOf(g, "a", "007", "true", " ", ",", ";", `"`, `\`, `\ud800`, "\n", "\t", "ü", "東", "🌊", "\ufffd", "2026-03-04")
	}

	v := same(jsonString(s))
	v.cell = s

	return v
}

func (g *valueGenerator) boolean() generatedValue {
	if g.IntN(2) == 0 {
		return generatedValue{oneOf(g, "false", "FALSE", "0", "f", "No"), "false", "false", "false"}
	}

	return generatedValue{oneOf(g, "true", "True", "1", "t", "Y"), "true", "true", "true"}
}

func (g *valueGenerator) int32() generatedValue {
	n := oneOf(g, 0, math.MinInt32, math.MaxInt32, g.Int32N(1000), -g.Int32())
	v := same(fmt.Sprint(n))
	v.cell = fmt.Sprintf(oneOf(g, "%d", "%+d", "%05d", " %d "), n)

	return v
}

func (g *valueGenerator) int64() generatedValue {
	v := same(fmt.Sprint(oneOf(g, math.MinInt64, math.MaxInt64, g.Int64(), -g.Int64N(1000))))
	if g.isProtobuf {
		v.ours = jsonString(v.ours)
	}

	return v
}

func (g *valueGenerator) double() generatedValue {
	f := g.NormFloat64() * math.Pow10(g.IntN(60)-30)
	return same(strconv.FormatFloat(f, oneOf(g, byte('e'), 'g'), -1, 64))
}

func (g *valueGenerator) optional() generatedValue {
	if g.IntN(2) == 0 {
		return generatedValue{"", "null", "null", "null"}
	}

	return g.int32()
}

// bytes has a character for each byte, as Avro's JSON does.
func (g *valueGenerator) bytes() generatedValue {
	var raw []byte
	var s string
	for range g.IntN(6) {
		b := byte(' ' + g.IntN(256-' '))
		raw = append(raw, b)
		s += string(rune(b))
	}

	return generatedValue{s, jsonString(s), jsonString(s), jsonString(hex.EncodeToString(raw))}
}

func (g *valueGenerator) decimal() generatedValue {
	unscaled := oneOf(g, 0, 127, 128, -128, -129, g.Int64(), -g.Int64())
	return same(big.NewRat(unscaled, 10_000).FloatString(4))
}

// moment returns a time in a range of years.
func (g *valueGenerator) moment(from, to int) time.Time {
	first := time.Date(from, 1, 1, 0, 0, 0, 0, time.UTC)
	span := first.AddDate(to-from, 0, 0).Sub(first)

	return first.Add(time.Duration(g.Int64N(int64(span))))
}

// notation is a way to write a time, and the least that it tells apart.
type notation struct {
	layout string
	step   time.Duration
}

// write returns the text of a time in a notation without a zone, and the time that this text means.
func (g *valueGenerator) write(t time.Time, more ...notation) (string, time.Time) {
	notations := append([]notation{
		{"2006-01-02 15:04", time.Minute},
		{"2006-01-02T15:04:05.000", time.Millisecond},
		{"02.01.2006 15:04:05", time.Second},
		{"Jan 2, 2006 3:04 PM", time.Minute},
	}, more...)
	if g.layout != "" {
		notations = append(notations, notation{g.layout, time.Second})
	}

	n := oneOf(g, notations...)
	t = t.Truncate(n.step)

	return t.Format(n.layout), t
}

func (g *valueGenerator) instant(unit time.Duration) generatedValue {
	text, t := g.write(g.moment(1900, 2100).In(g.zone), notation{time.RFC3339Nano, unit}, notation{"2006-01-02 15:04:05-07:00", time.Second})
	literal := jsonString(text)

	isCount := g.IntN(5) == 0
	if isCount {
		t = g.moment(1990, 2099).Truncate(unit)
	}
	count := fmt.Sprint(t.UnixNano() / int64(unit))
	if isCount {
		text, literal = count, count
	}

	v := generatedValue{text, literal, count, jsonString(t.UTC().Format("2006-01-02T15:04:05.000000+00:00"))}
	if g.isProtobuf { // its JSON has 0, 3 or 6 digits behind the point
		written := t.UTC().Format("2006-01-02T15:04:05.000000")
		written = strings.TrimSuffix(strings.TrimSuffix(written, "000"), ".000")
		v.ours = jsonString(written + "Z")
	}

	return v
}

func (g *valueGenerator) instants() generatedValue {
	var literals, ours, python []string
	for range g.IntN(3) {
		v := g.instant(time.Microsecond)
		literals = append(literals, v.literal)
		ours = append(ours, v.ours)
		python = append(python, v.python)
	}

	list := func(items []string) string { return "[" + strings.Join(items, ",") + "]" }

	return generatedValue{list(literals), list(literals), list(ours), list(python)}
}

func (g *valueGenerator) localTime() generatedValue {
	text, t := g.write(g.moment(1900, 2100))
	return generatedValue{text, jsonString(text), fmt.Sprint(t.UnixMilli()), jsonString(t.Format("2006-01-02T15:04:05.000000"))}
}

func (g *valueGenerator) date() generatedValue {
	const day = 24 * time.Hour

	t := g.moment(1900, 2100).Truncate(day)
	text := t.Format(oneOf(g, time.DateOnly, "02.01.2006", "2 Jan 2006", "2006/01/02", time.DateTime))
	v := generatedValue{text, jsonString(text), fmt.Sprint(t.UnixNano() / int64(day)), jsonString(t.Format(time.DateOnly))}
	if g.isProtobuf {
		v.ours = fmt.Sprintf(`{"year":%d,"month":%d,"day":%d}`, t.Year(), t.Month(), t.Day())
		v.python = v.ours
	}

	return v
}
