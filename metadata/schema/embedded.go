package schema

import "thermocline/metadata/schema/columns"

// Embedded finds decoders for the records of Kafka Connect's JsonConverter, which carry their schema. It is for one
// goroutine. Its zero value is ready.
type Embedded struct{}

// Find returns ok=false, quickly, for data that is no such record. rest is a suffix of data, to be given to the
// decoder's Decode.
func (e *Embedded) Find(data []byte) (d *columns.Decoder, rest []byte, ok bool, err error) {
	return nil, nil, false, nil
}

// Len is how many schemas it holds.
func (e *Embedded) Len() int { return 0 }
