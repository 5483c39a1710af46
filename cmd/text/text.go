// Package text reads text as editors, shells and spreadsheets save it: with or without a
// byte-order mark, in UTF-8, UTF-16 or a named code page, and with any line end. Commands and
// configuration files share it, so that a file means the same everywhere.
package text

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"
)

// Encodings that are no character set.
const (
	// Auto follows a byte-order mark, and leaves all other bytes as they are.
	Auto = "auto"
	// Raw leaves every byte as it is.
	Raw = "raw"
)

// decoder reads one character.
type decoder func(*bufio.Reader) (rune, error)

// marks are the byte-order marks. That of UTF-32LE begins with that of UTF-16LE, so it comes first.
var marks = []struct{ bytes, encoding string }{
	{"\xef\xbb\xbf", "utf-8"},
	{"\xff\xfe\x00\x00", "utf-32le"},
	{"\x00\x00\xfe\xff", "utf-32be"},
	{"\xff\xfe", "utf-16le"},
	{"\xfe\xff", "utf-16be"},
}

// CheckEncoding reports whether NewReader knows an encoding.
func CheckEncoding(name string) error {
	if multiByte[plainName(name)] != nil {
		return nil
	}

	_, err := decoderOf(name)
	return err
}

var nameNoise = strings.NewReplacer("-", "", "_", "", " ", "", "cp", "windows", "latin1", "iso88591")

// plainName is the same for all spellings of an encoding's name.
func plainName(name string) string { return nameNoise.Replace(strings.ToLower(name)) }

// decoderOf returns nil for the encodings whose bytes need no conversion.
func decoderOf(name string) (decoder, error) {
	wanted := plainName(name)
	switch wanted {
	case Auto, Raw, "utf8":
		return nil, nil
	case "utf16", "utf16le":
		return utf16Of(binary.LittleEndian), nil
	case "utf16be":
		return utf16Of(binary.BigEndian), nil
	case "utf32", "utf32le":
		return utf32Of(binary.LittleEndian), nil
	case "utf32be":
		return utf32Of(binary.BigEndian), nil
	}

	for _, e := range charmap.All {
		if page, ok := e.(*charmap.Charmap); ok && plainName(page.String()) == wanted {
			return codePage(page), nil
		}
	}
	return nil, fmt.Errorf("%q is not a known encoding: write auto, raw, utf-8, utf-16le, utf-16be, or a code page such as windows-1252, iso-8859-15 or shift-jis", name)
}

func utf16Of(order binary.ByteOrder) decoder {
	unit := func(r *bufio.Reader) (rune, error) {
		b, err := next(r, 2)
		if err != nil {
			return 0, err
		}
		return rune(order.Uint16(b)), nil
	}

	return func(r *bufio.Reader) (rune, error) {
		c, err := unit(r)
		if err != nil || !utf16.IsSurrogate(c) {
			return c, err
		}

		low, err := unit(r)
		c = utf16.DecodeRune(c, low)
		if err != nil || c == utf8.RuneError {
			return 0, errors.New("it is not valid UTF-16")
		}
		return c, nil
	}
}

func utf32Of(order binary.ByteOrder) decoder {
	return func(r *bufio.Reader) (rune, error) {
		b, err := next(r, 4)
		if err != nil {
			return 0, err
		}
		if c := rune(order.Uint32(b)); utf8.ValidRune(c) {
			return c, nil
		}
		return 0, errors.New("it is not valid UTF-32")
	}
}

func codePage(page *charmap.Charmap) decoder {
	return func(r *bufio.Reader) (rune, error) {
		b, err := r.ReadByte()
		if c := page.DecodeByte(b); err != nil || c != utf8.RuneError {
			return c, err
		}
		return 0, fmt.Errorf("the byte 0x%02X is not a character of %s", b, page)
	}
}

func next(r *bufio.Reader, n int) ([]byte, error) {
	b, err := r.Peek(n)
	if len(b) > 0 && errors.Is(err, io.EOF) {
		return nil, errors.New("the input ends in the middle of a character")
	}
	if err == nil {
		_, err = r.Discard(n)
	}
	return b, err
}

// NewReader converts r from an encoding to UTF-8. A byte-order mark is removed, and wins over
// every encoding but Raw. Bytes that cannot be converted are an error, never a replacement
// character. It waits for the first bytes of r.
func NewReader(r io.Reader, encoding string) (io.Reader, error) {
	br := bufio.NewReaderSize(&ending{Reader: r}, 64<<10)
	if encoding == Raw {
		return br, nil
	}

	for _, mark := range marks {
		if startsWith(br, mark.bytes) {
			_, _ = br.Discard(len(mark.bytes)) // they are buffered
			encoding = mark.encoding
			break
		}
	}

	if charset := multiByte[plainName(encoding)]; charset != nil {
		return fromMultiByte(br, charset, encoding), nil
	}
	decode, err := decoderOf(encoding)
	if decode == nil {
		return br, err
	}
	return &converter{from: br, decode: decode}, nil
}

// ending remembers how its reader ended, and repeats that. A look ahead must not use up an
// error, or the one Ctrl-D of a terminal.
type ending struct {
	io.Reader
	err error
}

func (e *ending) Read(p []byte) (n int, _ error) {
	if e.err == nil {
		n, e.err = e.Reader.Read(p)
	}
	return n, e.err
}

// startsWith reads no further than it must: the input may be a terminal.
func startsWith(r *bufio.Reader, prefix string) bool {
	for n := 1; n <= len(prefix); n++ {
		if b, _ := r.Peek(n); string(b) != prefix[:n] {
			return false
		}
	}
	return true
}

type converter struct {
	from   *bufio.Reader
	decode decoder
	ready  bytes.Buffer
	err    error
}

func (c *converter) Read(p []byte) (int, error) {
	for c.err == nil && (c.ready.Len() == 0 || c.ready.Len() < len(p) && c.from.Buffered() >= 4) {
		var char rune
		if char, c.err = c.decode(c.from); c.err == nil {
			c.ready.WriteRune(char)
		}
	}

	if c.ready.Len() == 0 {
		return 0, c.err
	}
	return c.ready.Read(p)
}

// Guess names the encoding that text most likely has: "" if it is UTF-8.
func Guess(b []byte) string {
	if len(b) >= 4 && b[0] != 0 && b[1] == 0 && b[2] != 0 && b[3] == 0 {
		return "utf-16le"
	}
	if len(b) >= 4 && b[0] == 0 && b[1] != 0 && b[2] == 0 && b[3] != 0 {
		return "utf-16be"
	}
	if !utf8.Valid(b) {
		return "windows-1252"
	}
	return ""
}

// Decode converts a small file to UTF-8. Without a byte-order mark it recognizes UTF-16, and
// leaves all else as it is.
func Decode(raw []byte) (string, error) {
	encoding := Auto
	if guess := Guess(raw); strings.HasPrefix(guess, "utf-16") {
		encoding = guess
	}
	return convert(raw, encoding)
}

// DecodeAs converts a small file from an encoding, as Decode does for Auto. The result is UTF-8: a byte
// that is not is an error.
func DecodeAs(raw []byte, encoding string) (string, error) {
	if guess := Guess(raw); encoding == Auto && strings.HasPrefix(guess, "utf-16") {
		encoding = guess
	}

	s, err := convert(raw, encoding)
	if err != nil {
		return "", fmt.Errorf("line %d: %w", 1+strings.Count(s, "\n"), err)
	}

	number := 0
	for line := range strings.Lines(s) {
		number++
		if !utf8.ValidString(line) {
			return "", NotUTF8(fmt.Sprint("line ", number), Guess([]byte(line)))
		}
	}

	return s, nil
}

// NotUTF8 is the error of bytes that have to be text. guess is what Guess has returned for them.
func NotUTF8(what, guess string) error {
	return fmt.Errorf("%s is not UTF-8: name the file's encoding, such as --encoding %s", what, guess)
}

func convert(raw []byte, encoding string) (string, error) {
	r, err := NewReader(bytes.NewReader(raw), encoding)
	if err != nil {
		return "", err
	}
	b, err := io.ReadAll(r)
	return string(b), err
}

// Secret returns the password or token that a file holds, without the line end.
func Secret(raw []byte) string {
	s, err := Decode(raw)
	if err != nil { // then it only looked like text
		s = string(raw)
	}
	return strings.TrimRight(s, "\r\n")
}
