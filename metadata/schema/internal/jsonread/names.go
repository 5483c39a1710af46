package jsonread

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
	"unicode"
)

// This file foresees how a table names its columns.

// ColumnName returns the name that a table tries first for a field, such as user_id for user-id.
func ColumnName(field string) string {
	return strings.Map(func(r rune) rune {
		if unicode.In(r, unicode.Letter, unicode.Digit, unicode.Mark) {
			return r
		}
		return '_'
	}, fmt.Sprintf("%.128s", cmp.Or(field, "_")))
}

var numberSuffix = regexp.MustCompile(`__\d+$`)

// WithoutNumber removes what a table appends to a name that is taken, such as __2.
func WithoutNumber(name string) string { return numberSuffix.ReplaceAllString(name, "") }
