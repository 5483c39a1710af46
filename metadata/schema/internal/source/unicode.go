package source

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"unicode/utf8"
)

// escape matches each escape of a JSON string. Its group is a surrogate that is not part of a pair.
var escape = regexp.MustCompile(`(?i)\\ud[89ab]..\\ud[c-f]..|(\\ud[89a-f]..)|\\.`)

// CheckUnicode reports the text in valid JSON that DecodeJSON turns into U+FFFD.
func CheckUnicode(text []byte) error {
	if !utf8.Valid(text) {
		return errors.New("expected UTF-8, found other bytes")
	}
	if !bytes.Contains(text, []byte(`\ud`)) && !bytes.Contains(text, []byte(`\uD`)) {
		return nil
	}

	for _, match := range escape.FindAllSubmatch(text, -1) {
		if half := match[1]; half != nil {
			return fmt.Errorf("expected Unicode text, found %s, which is half of a character: was the text cut there?", half)
		}
	}

	return nil
}
