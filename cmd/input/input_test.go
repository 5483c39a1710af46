package input

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf16"
)

// read returns key=value@milliseconds| for each record, and then the warnings and the error.
func read(f Format, r io.Reader) (records, said string) {
	f.Encoding, f.Limit = cmp.Or(f.Encoding, "auto"), cmp.Or(f.Limit, 4096)
	err := f.Check()
	if err == nil {
		err = f.Read(r, func(r Record) error {
			if r.Key != nil {
				records += string(r.Key) + "="
			}
			if records += string(r.Value); r.Value == nil {
				records += "<null>"
			}
			if !r.Timestamp.IsZero() {
				records += fmt.Sprint("@", r.Timestamp.UnixMilli())
			}
			records += "|"
			return nil
		}, func(s string) { said += "warning: " + s })
	}
	if err != nil {
		said += "error: " + err.Error()
	}
	return records, said
}

type example struct{ text, want, said string }

// check reads each example at once and byte by byte. Its said is a list of parts, with … between.
func check(t *testing.T, f Format, examples ...example) {
	t.Helper()
	for _, e := range examples {
		for _, r := range []io.Reader{strings.NewReader(e.text), iotest.OneByteReader(strings.NewReader(e.text))} {
			got, said := read(f, r)
			ok := got == e.want && (said == "") == (e.said == "")
			for part := range strings.SplitSeq(e.said, "…") {
				ok = ok && strings.Contains(said, part)
			}
			if !ok {
				t.Errorf("%q:\nexpected %q and %q\n   found %q and %q", e.text, e.want, e.said, got, said)
				break
			}
		}
	}
}

func inUTF16(s string, bigEndian bool) string {
	var b []byte
	for _, unit := range utf16.Encode([]rune(s)) {
		if bigEndian {
			unit = unit<<8 | unit>>8
		}
		b = append(b, byte(unit), byte(unit>>8))
	}
	return string(b)
}

func TestEveryWayToSaveAFile(t *testing.T) {
	const object = `{"k":"Müller 🌊"}`
	for _, tc := range []struct {
		format     Format
		text, want string
	}{
		{Format{Kind: "lines", KeySeparator: ":"}, "Müller 🌊:1\n\nb:2\n", "Müller 🌊=1|b=2|"},
		{Format{Kind: "json", KeyField: "k"}, object + "\n\n" + object + "\n", strings.Repeat("Müller 🌊="+object+"|", 2)},
		{Format{Kind: "csv", KeyField: "k"}, "k,v\n\nMüller 🌊,\"a\nb\"\n", `Müller 🌊={"k":"Müller 🌊","v":"a\nb"}|`},
	} {
		for _, end := range []string{"\n", "\r\n", "\r"} {
			s := strings.ReplaceAll(tc.text, "\n", end)
			for _, saved := range []string{s, strings.TrimSuffix(s, end), s + end, "\ufeff" + s, inUTF16("\ufeff"+s, false), inUTF16("\ufeff"+s, true)} {
				check(t, tc.format, example{saved, tc.want, ""})
			}
		}
	}
}

func TestLines(t *testing.T) {
	check(t, Format{Kind: "lines"},
		example{"a\n\n b \n", "a|| b |", ""},
		example{"10%\r20%\nb\r\n", "10%\r20%|b|", ""},
		example{strings.Repeat("abc\r", 2000), strings.Repeat("abc|", 2000), ""},
		example{"a\nM\xfcller\n\xff\n", "a|M\xfcller|\xff|", "warning: line 2…--encoding windows-1252"},
		example{inUTF16("ab", false), "a\x00b\x00|", "warning: line 1…--encoding utf-16le"},
		example{"\xff\xfe\x00\x00a\x00\x00\x00", "a|", ""},
		example{inUTF16("\ufeffa\nbc", false) + "d", "a|", "error: line 2…middle of a character"},
		example{inUTF16("\ufeffa", false) + "\x00\xd8b\x00", "", "error: line 1…not valid UTF-16"},
	)
	check(t, Format{Kind: "lines", Encoding: "raw"}, example{"\xff\xfea\rb", "\xff\xfea\rb|", ""})
	check(t, Format{Kind: "lines", Encoding: "CP1252"}, example{"\x80 M\xfcller", "€ Müller|", ""}, example{"\x81", "", "error: line 1…0x81"})
	check(t, Format{Kind: "lines", Encoding: "klingon"}, example{"", "", "error: --encoding"})
	check(t, Format{Kind: "lines", KeySeparator: ":", NullValue: new("")}, example{"a:\n \nb\n", "a=<null>|", "error: line 3 has no key separator"})
	for kind, want := range map[string]string{"lines": `k="a"|k=1|`, "json": `k="a"|k=1|`, "csv": `k={"a":"1"}|`, "file": "k=\"a\"\n1|"} {
		check(t, Format{Kind: kind, Key: []byte("k")}, example{"\"a\"\n1", want, ""})
	}
	check(t, Format{Kind: "file"}, example{"\ufeffa\r\n", "\ufeffa\r\n|", ""})
}

func TestJSON(t *testing.T) {
	const two = `{"n":1}|{"n":2}|`
	check(t, Format{Kind: "json"},
		example{"", "", ""},
		example{` [ ] `, "", ""},
		example{`{"n":1}{"n":2}`, two, ""},
		example{"[\n {\"n\":1},\n {\"n\":2}\n]\n", two, ""},
		example{"[{\"n\":1}]\n[{\"n\":2}]", two, ""},
		example{"[{\"n\":1}]\n{\"n\":2}", two, ""},
		example{"{\"n\":1}\n\ufeff{\"n\":2}", two, ""},
		example{"\x1e{\"n\":1}\n\x1e{\"n\":2}\n", two, ""},
		example{`[[1,2],3,"a\"]\\",null]`, `[1,2]|3|"a\"]\\"|null|`, ""},
		example{"{ \"a\" : 1.10 }\n[1,2] true", `{ "a" : 1.10 }|[1,2]|true|`, ""},
		example{"[1,2]\n[3,4]", "1|2|", "error: line 2…--input lines"},
		example{`[{"n":1},{"n":2}`, two, "error: …line 1 is not closed"},
		example{`[{"n":1},{"n":2},]`, two, "error: line 1 is not JSON"},
		example{`[{"n":1} {"n":2}]`, `{"n":1}|`, "error: …expected a comma"},
		example{`[{"n":1},{"n":2}] oops`, two, "error: line 1"},
		example{"{\"n\":1}\r\n{\"n\":2},\r\n", two, "error: line 2 is not JSON"},
		example{"{\"n\":1}\n{\"n\":\n2\nx}", `{"n":1}|`, "error: record 2 (line 2) is not JSON…on line 4"},
		example{"{\"n\":1\n" + strings.Repeat("{\"n\":2}\n", 1000), "", "error: record 1 (line 1) is not JSON…on line 2"},
		example{inUTF16(`{"n":1}`, false), "", "error: …--encoding utf-16le"},
		example{inUTF16(`[{"n":1}]`, true), "", "error: …--encoding utf-16be"},
		example{"\"M\xfcller\"", "\"M\xfcller\"|", "warning: …--encoding windows-1252"},
	)
	check(t, Format{Kind: "json", NullValue: new("null")}, example{"null 1", "<null>|1|", ""})
}

func TestKeysAndTimesOfJSON(t *testing.T) {
	for value, key := range map[string]string{
		`{"a":{"x":[{"b":0}],"b":"nested"}}`: "nested=", `{"a":{"b":1},"a.b":"dotted"}`: "dotted=", `{ "\u0061" : { "b" : 1.50 } }`: "1.50=",
		`{"a.b":"\u00fc\n"}`: "ü\n=", `{"a.b":null}`: "", `{"a.b":""}`: "=", `{"a.b":1,"a.b":2}`: "2=",
	} {
		check(t, Format{Kind: "json", KeyField: "a.b"}, example{value, key + value + "|", ""})
	}
	check(t, Format{Kind: "json", KeyField: "a.1"},
		example{`{"a":[5,6]}`, `6={"a":[5,6]}|`, ""},
		example{`{"a":[],"z":{}}`, "", `error: …no field "a.1" for --key-field: it has a, z`},
		example{`7`, "", "error: …needs an object"},
		example{"{\"a.1\":\"M\xfcller\"}", "", "error: …key is not UTF-8…--encoding windows-1252"},
		example{`{"a.1":"\ud800"}`, "", "error: …not valid Unicode"},
	)
	check(t, Format{Kind: "json", TimestampField: "t"},
		example{`{"t":1772607300.5}`, `{"t":1772607300.5}@1772607300500|`, ""},
		example{`{"t":20260304}`, "", "error: record 1 (line 1)…--timestamp-format '20060102' or 'epoch-s'"},
		example{`{"t":"3/4/26 6:55"}`, "", "error: …--timestamp-format '1/2/06 15:04' or '2/1/06 15:04'"},
		example{`{"t":"2026-03-04 06:55 PST"}`, "", "error: …--timezone"},
		example{`{"t":"0001-01-01T00:00:00Z"}`, "", "error: …before 1970"},
		example{`{"t":"1969-07-20 20:17:00"}`, "", "error: …1969-07-20…before 1970"},
		example{`{"t":"9999-12-31"}`, "", "error: …after 2261"},
		example{`{"t":null}`, "", "error: …has no value"},
	)
	check(t, Format{Kind: "json", TimestampField: "t", Timezone: "-01:00"}, example{`{"t":"1970-01-01"}`, `{"t":"1970-01-01"}@3600000|`, ""})
}

func TestCSV(t *testing.T) {
	const two = `{"a":"1","b":"x","c":"y"}|{"a":"2","b":"","c":"z"}|`
	for _, clean := range []string{
		"a,b,c\n1,x,y\n2,,z", "a;b;c\n1;x;y\n2;;z", "a\tb\tc\n1\tx\ty\n2\t\tz", "a|b|c\n1|x|y\n2||z", "sep=:\na:b:c\n1:x:y\n2::z",
		`"a","b","c"` + "\n" + `"1","x","y"` + "\n" + `"2","","z"`, "a, b, c\n1, \"x\", y\n2, , z", " a ,b,c \n1,x,y\n2,,z",
		"a,b,c,\n1,x,y,\n2,,z,", "a,b,c\n1,x,y,,\n2,,z", "\n,,\na,b,c\n1,x,y\n,,\n2,,z\n \n",
	} {
		check(t, Format{Kind: "csv"}, example{clean, two, ""})
	}
	check(t, Format{Kind: "csv"},
		example{"", "", ""},
		example{"a,b\n", "", ""},
		example{"Prices\n\na,b,c\n1,x,y\n2,,z", two, "warning: line 3 is taken as the header"},
		example{"Prices, March;;\nAll shops;;\na;b;c\n1;x;y\n2;;z", two, "warning: line 3 is taken as the header"},
		example{"a,b,c\n1,x,y\n\ufeffa,b,c\n2,,z", two, "warning: line 3 repeats the header"},
		example{"a;b\n1,5;2,5\n3,5;4,5", `{"a":"1,5","b":"2,5"}|{"a":"3,5","b":"4,5"}|`, ""},
		example{"a,b\n\"Smith, \"\"J\"\"\",5\" \\ disk\x01 \n007,1.10", `{"a":"Smith, \"J\"","b":"5\" \\ disk\u0001 "}|{"a":"007","b":"1.10"}|`, ""},
		example{"name\nx;y\nz", `{"name":"x;y"}|{"name":"z"}|`, ""},
		example{",a\n0,x", `{"column1":"0","a":"x"}|`, ""},
		example{"a,b;c\n1,2;3", "", "error: …--delimiter"},
		example{"x,1\ny,2", "", "error: line 1…--columns…--header-line 1"},
		example{"a,a\n1,2", "", `error: line 1…two columns are named "a"`},
		example{"a,,c\n1,2,3", "", "error: line 2: column 2 has a value and no name"},
		example{"a,b\n1,2\n3", `{"a":"1","b":"2"}|`, "error: line 3: expected 2 cells, found 1"},
		example{"a,b\n1,2,3\n4,5,6", "", "error: line 2: expected 2 cells, found 3"},
		example{"a,b\n1,\"x\n2,y", "", "error: line 2: a quoted cell is not closed"},
		example{"a,b\n1,\"x\"y", "", "error: line 2…after a quoted cell"},
		example{"a,b\n1,M\xfcller", "", "error: line 2 is not UTF-8…--encoding windows-1252"},
		example{inUTF16("a,b\n1,2", false), "", "error: line 1…--encoding utf-16le"},
	)
	check(t, Format{Kind: "csv", Columns: []string{"a", "b", "c"}}, example{"1;x;y\n2;;z", two, ""})
	check(t, Format{Kind: "csv", Columns: []string{"a", "b", "c"}, HeaderLine: 2, Delimiter: "tab"},
		example{"\"title\nq\tq\tq\n1\tx\ty\n2\t\tz", two, ""}, example{"a\n", "", "error: --header-line is 2"})
	check(t, Format{Kind: "csv", KeyField: "k", TimestampField: "t", NumberColumns: []string{"n"}, NullValue: new("NA")},
		example{"k,t,n\na,1970-01-02,12345678901234567890.10\n,0,\nNA,0,-.5", `a={"k":"a","t":"1970-01-02","n":12345678901234567890.10}@86400000|{"k":"","t":"0","n":null}@0|{"k":null,"t":"0","n":-0.5}@0|`, ""},
		example{"k;t;n\na;0;1,234", "", "error: line 2…--decimal-comma"},
		example{"K,T,N\na,04.03.2026,1e3", `a={"K":"a","T":"04.03.2026","N":1e3}@1772582400000|`, ""},
		example{"k,t,n\na,0,NaN", "", `error: line 2: column "n"…"NaN"`},
		example{"key,t,n\na,0,1", "", `error: line 1: no column "k" for --key-field: there are ["key" "t" "n"]`},
	)
	check(t, Format{Kind: "csv", NumberColumns: []string{"n"}, DecimalComma: true}, example{"k;n\na;1,5\nb;1.234", `{"k":"a","n":1.5}|`, "error: line 3…decimal comma"})
}

func TestLinesAboveATable(t *testing.T) {
	const (
		table = "Date;Text;Amount\n04.03.2026;Rent;-800,00\n05.03.2026;Pay;2000,00\n"
		rows  = `{"Date":"04.03.2026","Text":"Rent","Amount":"-800,00"}|{"Date":"05.03.2026","Text":"Pay","Amount":"2000,00"}|`
	)
	check(t, Format{Kind: "csv"},
		example{"Account;DE12 3456\nPeriod;March\n\n" + table, rows, "warning: line 4 is taken as the header"},
		example{"Account;DE12 3456;\nPeriod;March;\n;;\n" + table, rows, "warning: line 4 is taken as the header"},
		example{"Statement\n" + strings.Repeat("Label;Value\n", 6) + "\n" + table, rows, "warning: line 9 is taken as the header"},
		example{"Account;DE12 3456\nPeriod;March\n" + table, "", "error: …line 1 and the wider line 3…--header-line"},
		example{"a,b,c\n1,2,3\n\nw,x,y,z\n4,5,6,7\n", "", "error: …line 1 and the wider line 4"},
	)
	check(t, Format{Kind: "csv", HeaderLine: 3}, example{"Account;DE12 3456\nPeriod;March\n" + table, rows, ""})
}

func TestYearsAsNames(t *testing.T) {
	check(t, Format{Kind: "csv"},
		example{"country,2019,2020,2021\nDE,1,2,3", `{"country":"DE","2019":"1","2020":"2","2021":"3"}|`, "warning: line 1…years as names"},
		example{"Ada,2019,2020\nBob,2001,2007", "", "error: line 1…--header-line 1"},
		example{"Ada,2019,2020,2024\nBob,2001,2007,2008", "", "error: line 1…--header-line 1"},
	)
}

func TestEncodingsOfEastAsia(t *testing.T) {
	// The second byte of 表 in Shift-JIS is a backslash.
	check(t, Format{Kind: "csv", Encoding: "Shift_JIS"},
		example{"a,b\n\x93\x8c\x8b\x9e,\x95\x5c\n", `{"a":"東京","b":"表"}|`, ""},
		example{"a,b\n1,\x93", "", "error: line 2…no character of Shift_JIS"},
	)
	for encoding, text := range map[string]string{"cp932": "\x92\x86", "euc-jp": "\xc3\xe6", "gbk": "\xd6\xd0", "big5": "\xa4\xa4", "euc-kr": "\xf1\xe9"} {
		check(t, Format{Kind: "lines", Encoding: encoding}, example{text, "中|", ""})
	}
}

// endless repeats a text, and fails once far more than a limit has been read.
type endless struct {
	text string
	read int
}

func (e *endless) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = e.text[(e.read+i)%len(e.text)]
	}
	if e.read += len(p); e.read > 2<<20 {
		return 0, errors.New("read too far")
	}
	return len(p), nil
}

func TestAnEndlessRecordIsRefused(t *testing.T) {
	for _, tc := range []struct{ kind, start, repeated string }{
		{"lines", "a\n", "x"}, {"file", "", "x"}, {"json", `["`, "x"}, {"json", `{"a":[`, "1,\n"}, {"json", "", "1"},
		{"csv", "a,b\n", "x"}, {"csv", "a,b\n1,\"", "x\n"}, {"csv", "", ","},
	} {
		if _, said := read(Format{Kind: tc.kind}, io.MultiReader(strings.NewReader(tc.start), &endless{text: tc.repeated})); !strings.Contains(said, "is too large: it has more than 4096 bytes") {
			t.Errorf("%+v: found %q", tc, said)
		}
	}
}

func TestAFailedReadIsNoEnd(t *testing.T) {
	for kind, start := range map[string]string{"lines": "half", "json": "12", "csv": "a,b\n1,2", "file": "half"} {
		got, said := read(Format{Kind: kind}, io.MultiReader(strings.NewReader(start), iotest.ErrReader(errors.New("disk failed"))))
		if got != "" || !strings.Contains(said, "disk failed") {
			t.Errorf("%s: found %q and %q", kind, got, said)
		}
	}
}

// terminal ends once, and would then wait for more.
type terminal struct{ ended bool }

func (k *terminal) Read([]byte) (int, error) {
	if k.ended {
		return 0, errors.New("read after Ctrl-D")
	}
	k.ended = true
	return 0, io.EOF
}

func TestOneEndOfInputIsEnough(t *testing.T) {
	for _, kind := range []string{"lines", "json", "csv"} {
		if got, said := read(Format{Kind: kind}, &terminal{}); got+said != "" {
			t.Errorf("%s: found %q and %q", kind, got, said)
		}
	}
}

// FuzzRead: whatever the input, the records of json and csv are JSON.
func FuzzRead(f *testing.F) {
	for _, seed := range []string{`[{"k":{"a":[1,"\""]}}]`, "T\nk.a;b\n\"1\n\";2", "\xff\xfea\x00"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, s string) {
		for _, format := range []Format{{Kind: "json"}, {Kind: "json", KeyField: "k.a"}, {Kind: "csv"}, {Kind: "csv", HeaderLine: 2}} {
			format.Encoding, format.Limit = "auto", 64
			_ = format.Read(strings.NewReader(s), func(r Record) error { // most inputs are refused
				if !json.Valid(r.Value) {
					t.Errorf("%s: %q is not JSON", format.Kind, r.Value)
				}
				return nil
			}, func(string) {})
		}
	})
}
