// Package logical says which columns the logical types of Kafka Connect and Debezium become. A format first reads a
// value as the plain type that it is written in, and then converts it here.
package logical

import (
	"math/big"
	"slices"
	"time"

	"thermocline/metadata/schema/columns"
)

// The names that some formats have to supply themselves.
const (
	Decimal              = "org.apache.kafka.connect.data.Decimal"
	VariableScaleDecimal = "io.debezium.data.VariableScaleDecimal"
)

// The parameters of a decimal.
const (
	Precision = "connect.decimal.precision"
	Scale     = "scale"
)

// Reading is the state of one decoder.
type Reading struct {
	Arena *columns.Arena
	// Partial tells that the record has more than its columns hold.
	Partial bool

	// These are kept between values to spare allocations.
	unscaled, spare big.Int
	digits, text    []byte
}

// Begin starts a record.
func (r *Reading) Begin(arena *columns.Arena) {
	r.Arena = arena
	r.Partial = false
}

// lost stands for a value that its column cannot hold. An error would cost the row all its other columns too.
func (r *Reading) lost() columns.Value {
	r.Partial = true
	return columns.Value{}
}

// Convert turns a plain value, which is not null, into that of its column.
type Convert func(*Reading, columns.Value) columns.Value

// meaning is what a name says about a plain type.
type meaning struct {
	fits    func(plain columns.Type) bool
	column  columns.Kind
	convert Convert
}

// meanings has all logical types but the decimals whose column depends on parameters.
var meanings = map[string]meaning{
	"org.apache.kafka.connect.data.Date":      {isInteger, columns.Date, days},
	"org.apache.kafka.connect.data.Time":      {isInteger, columns.String, timeOfDay(time.Millisecond)},
	"org.apache.kafka.connect.data.Timestamp": {isInteger, columns.TimestampTZ, millis},

	"io.debezium.time.Date":           {isInteger, columns.Date, days},
	"io.debezium.time.Time":           {isInteger, columns.String, timeOfDay(time.Millisecond)},
	"io.debezium.time.MicroTime":      {isInteger, columns.String, timeOfDay(time.Microsecond)},
	"io.debezium.time.NanoTime":       {isInteger, columns.String, timeOfDay(time.Nanosecond)},
	"io.debezium.time.Timestamp":      {isInteger, columns.Timestamp, millis},
	"io.debezium.time.MicroTimestamp": {isInteger, columns.Timestamp, micros},
	"io.debezium.time.NanoTimestamp":  {isInteger, columns.Timestamp, nanos},
	"io.debezium.time.IsoDate":        {isString, columns.Date, isoDate},
	"io.debezium.time.IsoTime":        {isString, columns.String, isoTime},
	"io.debezium.time.IsoTimestamp":   {isString, columns.Timestamp, isoTimestamp},
	"io.debezium.time.ZonedTimestamp": {isString, columns.TimestampTZ, zonedTimestamp},
	VariableScaleDecimal:              {structOf("scale", "value"), columns.String, variableScaleDecimal},

	// Confluent's converter for Protobuf writes Connect's types as these messages.
	"google.type.Date":      {structOf("year", "month", "day"), columns.Date, dateMessage},
	"google.type.TimeOfDay": {structOf("hours", "minutes", "seconds", "nanos"), columns.String, timeMessage},
}

// Of returns the column of a logical type, and what converts its values. For an unknown name, or one that does not
// fit the plain type, it returns that type and nil.
func Of(name string, parameters map[string]string, plain columns.Type) (columns.Type, Convert) {
	if m, known := meanings[name]; known && m.fits(plain) {
		return columns.Type{Kind: m.column}, m.convert
	}

	switch {
	case name == Decimal && plain.Kind == columns.Binary:
		d := DecimalOf(parameters)
		return d.Type, d.FromBytes
	case name == "confluent.type.Decimal" && structOf("value", "precision", "scale")(plain):
		d := DecimalOf(map[string]string{Precision: parameters["precision"], Scale: parameters[Scale]})
		return d.Type, func(r *Reading, v columns.Value) columns.Value { return d.fromParts(r, v.Items[0], v.Items[2]) }
	}
	return plain, nil
}

func isInteger(t columns.Type) bool { return t.Kind == columns.Int || t.Kind == columns.Long }

func isString(t columns.Type) bool { return t.Kind == columns.String }

// structOf accepts a struct of exactly these fields. They are integers, except for the bytes in a decimal's "value".
func structOf(names ...string) func(columns.Type) bool {
	fits := func(f columns.Field, name string) bool {
		if name == "value" {
			return f.Name == name && f.Kind == columns.Binary
		}
		return f.Name == name && isInteger(f.Type)
	}
	return func(t columns.Type) bool { return t.Kind == columns.Struct && slices.EqualFunc(t.Fields, names, fits) }
}
