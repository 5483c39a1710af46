package tables

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"thermocline/metadata/schema"
	"thermocline/metadata/schema/columns"
	"thermocline/tiering/iceberg"
)

// unavailable is what Debezium sends for a large PostgreSQL value that an update has not changed.
const unavailable = "__debezium_unavailable_value"

var errTruncated = errors.New("the source's table was truncated, and this table still has its rows")

// unwrapped returns a decoder of the row within Debezium's envelope. A decoder of anything else stays as it is.
func unwrapped(envelope *columns.Decoder) *columns.Decoder {
	position := func(name string, kind columns.Kind) int {
		return slices.IndexFunc(envelope.Type.Fields, func(f columns.Field) bool { return f.Name == name && f.Kind == kind })
	}
	after, op := position("after", columns.Struct), position("op", columns.String)
	if after < 0 || op < 0 {
		return envelope
	}

	d := *envelope
	d.Type = envelope.Type.Fields[after].Type
	d.Decode = func(record []byte, arena *columns.Arena) (columns.Value, bool, error) {
		v, partial, err := envelope.Decode(record, arena)
		if err != nil || !v.Set {
			return columns.Value{}, partial, err
		}

		row, operation := v.Items[after], v.Items[op].Bytes
		switch {
		case string(operation) == "d":
			return columns.Value{}, false, iceberg.ErrDeleted
		case string(operation) == "t":
			return columns.Value{}, false, errTruncated
		case !row.Set:
			return columns.Value{}, false, fmt.Errorf("expected a row after the operation %.20q, found none", operation)
		}
		return row, partial, checkAvailable(d.Type.Fields, row)
	}
	return &d
}

func checkAvailable(fields []columns.Field, row columns.Value) error {
	for i, v := range row.Items {
		if string(v.Bytes) == unavailable {
			return iceberg.Warning(fmt.Sprintf("Debezium has left out the value of %s: give the source's table REPLICA IDENTITY FULL", fields[i].Name))
		}
	}
	return nil
}

// withoutSchema returns what names a row in a key of Debezium's. The schema before it may change with the source's table.
func withoutSchema(key []byte) []byte {
	if _, rest, tagged := schema.Split(nil, key); tagged {
		return rest
	}

	if bytes.HasPrefix(key, []byte(`{"schema":`)) {
		if _, payload, found := bytes.Cut(key, []byte(`},"payload":`)); found {
			return payload
		}
	}
	return key
}
