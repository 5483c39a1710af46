package storecopy

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// JSON stays valid with most flipped bits, and not every store keeps a checksum. So an object's last field
// has the CRC32C of all bytes before that field's comma:
//
//	{"v":1,"stage":"closing","crc32c":"0f3a91c4"}
//
// Release 0.3.0 ignores that field, and does not write it.
const (
	checksumField = `,"crc32c":"`
	// checksumBytes is the length of the line's end, from the comma on.
	checksumBytes = len(checksumField + "00000000\"}\n")
)

// WriteJSON writes a value as one line.
func WriteJSON(ctx context.Context, store object.Store, key string, value any) error {
	body, err := encodeJSON(value)
	if err != nil {
		return err
	}
	return store.Put(ctx, key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)})
}

func encodeJSON(value any) ([]byte, error) {
	body, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}

	if hasFields := bytes.HasPrefix(body, []byte(`{"`)); !hasFields {
		return append(body, '\n'), nil
	}

	fields := body[:len(body)-1]
	return append(fields, checksumEnding(fields)...), nil
}

func checksumEnding(fields []byte) string {
	return fmt.Sprintf("%s%08x\"}\n", checksumField, object.CRC32C(fields))
}

// checkOwnChecksum tells whether a line has a checksum, and fails if that is wrong.
func checkOwnChecksum(body []byte) (has bool, _ error) {
	at := len(body) - checksumBytes
	if at < 0 || !bytes.HasPrefix(body[at:], []byte(checksumField)) {
		return false, nil
	}

	if expected := checksumEnding(body[:at]); string(body[at:]) != expected {
		return true, fmt.Errorf("expected it to end with %#q, found %#q: %w", expected[1:checksumBytes-1], bytes.TrimSpace(body[at+1:]), format.ErrCorrupt)
	}
	return true, nil
}

// readIntact holds an object against its own checksum, or else against the store's, if that has one.
// The object may be replaced between two requests, so it is damaged only if it reads the same again.
func readIntact(ctx context.Context, store object.Store, key string, read func(context.Context, object.Store, string) ([]byte, error)) ([]byte, error) {
	var doubted []byte
	var damage error

	for {
		body, err := read(ctx, store, key)
		if err != nil {
			return nil, err
		}
		if damage != nil && bytes.Equal(body, doubted) {
			return nil, fmt.Errorf("%s: %w", key, damage)
		}
		doubted = body

		var hasChecksum bool
		hasChecksum, damage = checkOwnChecksum(body)
		if damage != nil {
			continue
		}
		if hasChecksum {
			return body, nil
		}

		info, err := store.Head(ctx, key)
		if err != nil || !info.HasCRC || info.CRC32C == object.CRC32C(body) {
			return body, err
		}
		damage = fmt.Errorf("expected the checksum that the store has of it, found %08x: %w", object.CRC32C(body), format.ErrCorrupt)
	}
}
