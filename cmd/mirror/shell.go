package mirror

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// shellWords writes names so that a shell takes each as it is.
func shellWords(names []string) string {
	words := make([]string, len(names))
	for i, name := range names {
		words[i] = shellWord(name)
	}
	return strings.Join(words, " ")
}

// shellWord uses the form $'…' for a name that a terminal would not show as it is, such as one that ends with a carriage return.
func shellWord(name string) string {
	if utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool { return !unicode.IsPrint(r) }) {
		return "'" + strings.ReplaceAll(name, "'", `'\''`) + "'"
	}

	var escaped strings.Builder
	for _, b := range []byte(name) {
		if b < ' ' || b > '~' || b == '\'' || b == '\\' {
			fmt.Fprintf(&escaped, `\%03o`, b)
		} else {
			escaped.WriteByte(b)
		}
	}
	return "$'" + escaped.String() + "'"
}
