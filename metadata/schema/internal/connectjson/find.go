// Package connectjson decodes the records of Kafka Connect's JsonConverter, each of which carries its schema:
//
//	{"schema":{"type":"int32","optional":false},"payload":7}
package connectjson

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"slices"

	"thermocline/metadata/schema/columns"
)

const (
	// space is JSON's white space.
	space = " \t\r\n"
	// maxRecent bounds the schemas that are recognized without parsing.
	maxRecent = 16
)

var errEnvelope = errors.New(`expected a JSON object of only "schema" and "payload", found other text`)

// Finder remembers the decoder of each schema. It is for one goroutine. Its zero value is ready.
type Finder struct {
	// known has them by the digest of the schema without spaces.
	known map[[sha256.Size]byte]compiled
	// recent begins with the one that was used last.
	recent []opening
}

type compiled struct {
	decoder *columns.Decoder
	err     error
}

// opening is all that precedes the payload in the records of one schema.
type opening struct {
	text []byte
	compiled
}

// Len is how many schemas it holds.
func (f *Finder) Len() int { return len(f.known) }

// Find returns a record's decoder and the bytes to give it, which begin with the payload.
func (f *Finder) Find(data []byte) (d *columns.Decoder, rest []byte, ok bool, err error) {
	for i, o := range f.recent {
		if bytes.HasPrefix(data, o.text) {
			copy(f.recent[1:], f.recent[:i])
			f.recent[0] = o
			return o.decoder, data[len(o.text):], true, o.err
		}
	}

	if rest, ok = cutTokens(data, "{", `"payload"`, ":"); ok {
		_, schema, ok := cutPayloadFirst(rest)
		if !ok {
			return nil, nil, false, nil
		}

		c := f.compile(schema)
		return c.decoder, rest, true, c.err
	}

	schema, rest, ok := cutSchema(data, "{")
	if ok {
		rest, ok = cutTokens(rest, ",", `"payload"`, ":")
	}
	if !ok {
		return nil, nil, false, nil
	}

	o := opening{text: bytes.Clone(data[:len(data)-len(rest)]), compiled: f.compile(schema)}
	f.recent = slices.Insert(f.recent[:min(len(f.recent), maxRecent-1)], 0, o)
	return o.decoder, rest, true, o.err
}

func (f *Finder) compile(schema []byte) compiled {
	var compact bytes.Buffer
	if err := json.Compact(&compact, schema); err != nil {
		return compiled{err: err}
	}

	digest := sha256.Sum256(compact.Bytes())
	if c, ok := f.known[digest]; ok {
		return c
	}

	if f.known == nil {
		f.known = map[[sha256.Size]byte]compiled{}
	}
	d, err := newDecoder(schema)
	f.known[digest] = compiled{decoder: d, err: err}
	return f.known[digest]
}

// cutTokens returns what follows the tokens, each of which may come after white space.
func cutTokens(data []byte, tokens ...string) (rest []byte, ok bool) {
	for _, token := range tokens {
		data = bytes.TrimLeft(data, space)
		if len(data) < len(token) || string(data[:len(token)]) != token {
			return nil, false
		}
		data = data[len(token):]
	}
	return data, true
}

// cutValue splits data behind its first JSON value.
func cutValue(data []byte) (value, rest []byte, ok bool) {
	d := json.NewDecoder(bytes.NewReader(data))
	if err := d.Decode(new(json.RawMessage)); err != nil {
		return nil, nil, false
	}
	return data[:d.InputOffset()], data[d.InputOffset():], true
}

// cutSchema reads a delimiter and the member "schema". The converter writes null there for a value without one.
func cutSchema(data []byte, delimiter string) (schema, rest []byte, ok bool) {
	rest, ok = cutTokens(data, delimiter, `"schema"`, ":")
	_, isObject := cutTokens(rest, "{")
	_, isNull := cutTokens(rest, "null")
	if !ok || !isObject && !isNull {
		return nil, nil, false
	}
	return cutValue(rest)
}

// cutPayloadFirst splits what follows {"payload": in a record that ends with its schema.
func cutPayloadFirst(data []byte) (payload, schema []byte, ok bool) {
	if !bytes.Contains(data, []byte(`"schema"`)) { // This spares other JSON the parser.
		return nil, nil, false
	}

	payload, rest, ok := cutValue(data)
	if ok {
		schema, rest, ok = cutSchema(rest, ",")
	}
	return payload, schema, ok && string(bytes.Trim(rest, space)) == "}"
}
