package text

import (
	"bufio"
	"fmt"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/japanese"
	"golang.org/x/text/encoding/korean"
	"golang.org/x/text/encoding/simplifiedchinese"
	"golang.org/x/text/encoding/traditionalchinese"
)

// multiByte has the encodings of Japanese, Chinese and Korean by their plain names.
var multiByte = map[string]encoding.Encoding{
	"shiftjis":   japanese.ShiftJIS,
	"sjis":       japanese.ShiftJIS,
	"windows31j": japanese.ShiftJIS,
	"windows932": japanese.ShiftJIS,
	"eucjp":      japanese.EUCJP,
	"gbk":        simplifiedchinese.GBK,
	"gb2312":     simplifiedchinese.GBK,
	"windows936": simplifiedchinese.GBK,
	"gb18030":    simplifiedchinese.GB18030,
	"big5":       traditionalchinese.Big5,
	"windows950": traditionalchinese.Big5,
	"euckr":      korean.EUCKR,
	"windows949": korean.EUCKR,
}

// fromMultiByte converts r to UTF-8. The library writes U+FFFD for bytes that it cannot read, so that
// character is the error.
func fromMultiByte(r io.Reader, charset encoding.Encoding, name string) io.Reader {
	decode := func(converted *bufio.Reader) (rune, error) {
		c, _, err := converted.ReadRune()
		if c == utf8.RuneError {
			return 0, fmt.Errorf("it has bytes that are no character of %s", name)
		}

		return c, err
	}

	return &converter{from: bufio.NewReader(charset.NewDecoder().Reader(r)), decode: decode}
}
