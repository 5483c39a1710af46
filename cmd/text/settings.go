package text

import (
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/magiconair/properties"
)

// Setting is one entry of a configuration file.
type Setting struct {
	Key, Value string
	Line       int
}

// File is a configuration file in UTF-8, with LF at the end of each line.
type File struct {
	Text string
	// Guessed says that it was not Unicode and has been read as Windows-1252.
	Guessed bool
}

// maxFileBytes is far more than settings or certificates take. It ends the reading of a wrong or endless file.
const maxFileBytes = 16 << 20

// maxSettings bounds the time that a wrong file of short lines takes.
const maxSettings = 100_000

// ReadFile is os.ReadFile for a file of settings or certificates that a user has named.
func ReadFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // it is only read

	raw, err := io.ReadAll(io.LimitReader(f, maxFileBytes+1))
	if len(raw) > maxFileBytes {
		return nil, fmt.Errorf("%s: expected at most %d MiB, found more: is it the right file?", path, maxFileBytes>>20)
	}

	return raw, err
}

// NewFile decodes a configuration file.
func NewFile(raw []byte) (f File, err error) {
	if f.Text, err = Decode(raw); err == nil && !utf8.ValidString(f.Text) {
		f.Guessed = true
		// Unlike Windows-1252, Latin-1 has a character for every byte.
		undecoded := []byte(f.Text)
		if f.Text, err = convert(undecoded, "windows-1252"); err != nil {
			f.Text, err = convert(undecoded, "iso-8859-1")
		}
	}
	// A mark at the start of a line is left by joining files.
	f.Text = strings.NewReplacer("\r\n\ufeff", "\n", "\n\ufeff", "\n", "\r\n", "\n", "\r", "\n").Replace(f.Text)
	return f, err
}

// Properties reads the file as Java's properties, in order and with every repetition.
func (f File) Properties() ([]Setting, error) {
	loader := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	var out []Setting
	lines := strings.Split(f.Text, "\n")
	for i := 0; i < len(lines); i++ {
		first := i
		if line := strings.TrimSpace(lines[i]); line == "" || line[0] == '#' || line[0] == '!' {
			continue
		}
		if len(out) == maxSettings {
			return nil, fmt.Errorf("expected at most %d settings, found another on line %d: is it the right file?", maxSettings, first+1)
		}
		for i+1 < len(lines) && (len(lines[i])-len(strings.TrimRight(lines[i], `\`)))%2 == 1 {
			i++
		}
		p, err := loader.LoadBytes([]byte(strings.Join(lines[first:i+1], "\n") + "\n"))
		if err != nil {
			return nil, fmt.Errorf(`line %d is not key=value (a backslash is written \\): %w`, first+1, err)
		}
		for _, key := range p.Keys() {
			out = append(out, Setting{Key: key, Value: p.GetString(key, ""), Line: first + 1})
		}
	}
	return out, nil
}

// Normalize converts a small file, such as one of certificates or keys, to UTF-8 with LF at the end of each line.
// Bytes that only look like UTF-16 stay as they are, for the caller to refuse.
func Normalize(raw []byte) []byte {
	file, err := NewFile(raw)
	if err != nil {
		return raw
	}
	return []byte(file.Text)
}
