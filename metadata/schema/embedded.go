package schema

import (
	"thermocline/metadata/schema/columns"
	"thermocline/metadata/schema/internal/connectjson"
)

// Embedded finds decoders for the records of Kafka Connect's JsonConverter, which carry their schema. It is for one
// goroutine. Its zero value is ready. Its columns are those of columns.ConnectTypes.
type Embedded struct{ finder connectjson.Finder }

// Find returns ok=false, quickly, for data that is no such record. rest is a suffix of data, to be given to the
// decoder's Decode. Equal schemas get the same decoder. A record whose schema is invalid gives ok=true and an error.
func (e *Embedded) Find(data []byte) (d *columns.Decoder, rest []byte, ok bool, err error) {
	return e.finder.Find(data)
}

// Len is how many schemas it holds, invalid ones included. It forgets none, so its user must bound that.
func (e *Embedded) Len() int { return e.finder.Len() }
