package iceberg

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/klauspost/compress/gzip"
)

// avro is data in Avro's binary encoding, in which ints and longs are alike, and so are strings and bytes.
type avro []byte

func (a avro) longs(values ...int64) avro {
	for _, v := range values {
		a = binary.AppendVarint(a, v)
	}
	return a
}

func (a avro) text(s string) avro { return append(a.longs(int64(len(s))), s...) }

const (
	avroMagic  = "Obj\x01"
	syncMarker = "thermocline-sync"
	ownKey     = "thermocline"
	noteKey    = "thermocline.note"
	// maxOwnBytes bounds our own records after decompression.
	maxOwnBytes = 1 << 30
)

// compressors take a megabyte each.
var compressors = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

// container returns an Avro container file whose one block has so many entries, and whose header has own.
func container[T File | Manifest](block avro, entries int, own []T, header map[string]string) ([]byte, error) {
	var packed bytes.Buffer
	z := compressors.Get().(*gzip.Writer)
	defer compressors.Put(z)
	z.Reset(&packed)
	if err := errors.Join(json.NewEncoder(z).Encode(own), z.Close()); err != nil {
		return nil, err
	}

	header["avro.codec"] = "null"
	header["format-version"] = "2"
	header[ownKey] = base64.StdEncoding.EncodeToString(packed.Bytes())

	out := avro(avroMagic).longs(int64(len(header)))
	for _, key := range slices.Sorted(maps.Keys(header)) {
		out = out.text(key).text(header[key])
	}
	out = append(out.longs(endOfMap), syncMarker...)

	if entries > 0 {
		out = append(out.longs(int64(entries)).text(string(block)), syncMarker...)
	}
	return out, nil
}

// Decode reads the files of a manifest, or the manifests of a manifest list.
func Decode[T File | Manifest](data []byte) (own []T, err error) {
	value, found := headerValue(data, ownKey)
	if !found {
		return nil, fmt.Errorf("expected an Avro file with the key %q in its header", ownKey)
	}

	z, err := gzip.NewReader(base64.NewDecoder(base64.StdEncoding, bytes.NewReader(value)))
	if err != nil {
		return nil, err
	}
	plain, err := io.ReadAll(io.LimitReader(z, maxOwnBytes))
	if err != nil {
		return nil, err
	}

	err = json.Unmarshal(plain, &own)
	return own, err
}

// SnapshotOf returns the id of the snapshot that a manifest list was written for, or 0 for any other file.
func SnapshotOf(list []byte) int64 {
	text, _ := headerValue(list, "snapshot-id")
	id, _ := strconv.ParseInt(string(text), 10, 64)
	return id
}

// CheckList fails unless a manifest list is whole. Decode reads only its header, and query engines read only the block
// behind that. No other object has a list's size or checksum, so the block is held against the header.
func CheckList(list []byte) error {
	manifests, err := Decode[Manifest](list)
	if err != nil {
		return err
	}

	var names []string
	for _, m := range manifests {
		names = append(names, m.Name)
		if m.Deletes != nil {
			names = append(names, m.Deletes.Name)
		}
	}

	block, whole := blockOf(list, len(names))
	if !whole {
		return fmt.Errorf("expected a header and a block of %d entries, found %d bytes that end otherwise", len(names), len(list))
	}
	for _, name := range names {
		var found bool
		if _, block, found = bytes.Cut(block, []byte(name)); !found {
			return fmt.Errorf("expected an entry for %s, found none", name)
		}
	}
	return nil
}

// blockOf returns the block of a file that container has written with so many entries.
func blockOf(data []byte, entries int) (block []byte, whole bool) {
	_, rest, whole := bytes.Cut(data, append(avro(nil).longs(endOfMap), syncMarker...))
	if !whole || entries == 0 {
		return nil, whole && len(rest) == 0
	}

	rest, counted := bytes.CutPrefix(rest, avro(nil).longs(int64(entries)))
	rest, ended := bytes.CutSuffix(rest, []byte(syncMarker))
	size, n := binary.Varint(rest)
	if !counted || !ended || n <= 0 || size != int64(len(rest)-n) {
		return nil, false
	}
	return rest[n:], true
}

// Note returns that of a manifest list, or nothing.
func Note(list []byte) []byte {
	note, _ := headerValue(list, noteKey)
	return note
}

func headerValue(data []byte, key string) (value []byte, found bool) {
	rest, ok := bytes.CutPrefix(data, []byte(avroMagic))
	// text takes the next string of the header, or clears ok.
	text := func() []byte {
		size, n := binary.Varint(rest)
		ok = ok && n > 0 && size >= 0 && size <= int64(len(rest)-n)
		if !ok {
			return nil
		}
		b := rest[n:][:size]
		rest = rest[n+len(b):]
		return b
	}

	count, n := binary.Varint(rest)
	rest = rest[max(n, 0):]
	for ; ok && count > 0; count-- {
		name := text()
		value = text()
		if string(name) == key {
			return value, true
		}
	}
	return nil, false
}
