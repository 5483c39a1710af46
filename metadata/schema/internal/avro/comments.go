package avro

import "strings"

// withoutComments replaces the comments that Java's parser allows with spaces. Line breaks stay, so that
// an error still names the right line and column.
func withoutComments(text string) string {
	out := []byte(text)
	inString := false

	for i := 0; i < len(text); i++ {
		switch {
		case inString && text[i] == '\\':
			i++
		case text[i] == '"':
			inString = !inString
		case !inString && text[i] == '/':
			length := commentLength(text[i:])
			if length == 0 {
				// The JSON parser stops here. Going on would search the whole rest again at each "/*".
				return string(out)
			}

			blank(out[i : i+length])
			i += length - 1
		}
	}

	return string(out)
}

// commentLength is 0 unless the text begins with a whole comment. One that is not closed is left
// for the JSON parser to report.
func commentLength(text string) int {
	switch {
	case strings.HasPrefix(text, "//"):
		if end := strings.IndexAny(text, "\r\n"); end >= 0 {
			return end
		}
		return len(text)
	case strings.HasPrefix(text, "/*"):
		if end := strings.Index(text[2:], "*/"); end >= 0 {
			return len("/*") + end + len("*/")
		}
	}
	return 0
}

func blank(text []byte) {
	for i, c := range text {
		if c != '\n' {
			text[i] = ' '
		}
	}
}
