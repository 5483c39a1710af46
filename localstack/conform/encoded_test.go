package conform

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"math/big"
	"math/rand/v2"
	"os/exec"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"thermocline/localstack/faults"
	"thermocline/localstack/faults/clustertest"
	"thermocline/localstack/ports"
	"thermocline/localstack/processes"
)

var encodedFiles = flag.Uint64("encoded.files", 24, "how many generated files go through produce --encode")

const recordsPerFile = 40

// generatedFile is a schema, a file for it with the flags that read it, and the JSON of each decoded record.
type generatedFile struct {
	topic, format, schema string
	content               []byte
	flags                 []string
	ours, python          []string
}

// generateFile takes the formats and the kinds of input in turn. All else follows from the seed.
func generateFile(seed uint64) generatedFile {
	f := generatedFile{topic: fmt.Sprint("generated", seed), format: []string{"avro", "protobuf", "avro", "json"}[seed/2%4]}
	kind := []string{"csv", "json"}[seed%2]

	g := &valueGenerator{Rand: rand.New(rand.NewPCG(seed, 0)), isProtobuf: f.format == "protobuf"}
	g.zone = time.FixedZone("", oneOf(g, 0, 3600, -8*3600, 5*3600+1800))
	g.layout = oneOf(g, "", "1/2/2006 3:04:05 PM", "2/1/2006 15:04:05", "20060102150405")
	f.flags = []string{"--input", kind, "--timezone", time.Unix(0, 0).In(g.zone).Format("-07:00"), "--timestamp-format", g.layout}

	types := f.declare(g)
	delimiter := oneOf(g, ",", ";", "\t")
	var lines []string
	if kind == "csv" {
		var names []string
		for i := range types {
			names = append(names, fmt.Sprint(oneOf(g, "f", "F"), i))
		}
		lines = append(lines, strings.Join(names, delimiter))
	}

	for range recordsPerFile {
		var cells, literals, ours, python []string
		for i, of := range types {
			v, name := of.generate(g), fmt.Sprintf(`"f%d":`, i)
			cells = append(cells, `"`+strings.ReplaceAll(v.cell, `"`, `""`)+`"`)
			literals = append(literals, name+v.literal)
			ours = append(ours, name+v.ours)
			python = append(python, name+v.python)
		}

		f.ours = append(f.ours, jsonObject(ours))
		f.python = append(f.python, jsonObject(python))
		if kind == "csv" {
			lines = append(lines, strings.Join(cells, delimiter))
		} else {
			lines = append(lines, jsonObject(literals))
		}
	}

	f.content = g.save(lines)

	return f
}

func jsonObject(members []string) string { return "{" + strings.Join(members, ",") + "}" }

// declare makes a schema with a field of each type that the format has, in a random order.
func (f *generatedFile) declare(g *valueGenerator) (types []fieldType) {
	var fields []string
	for _, i := range g.Perm(len(fieldTypes)) {
		of, number := fieldTypes[i], len(types)
		switch {
		case f.format == "avro":
			fields = append(fields, fmt.Sprintf(`{"name":"f%d","type":%s}`, number, of.avro))
		case f.format == "protobuf" && of.protobuf != "":
			fields = append(fields, fmt.Sprintf("%s f%d = %d;", of.protobuf, number, number+1))
		case f.format == "json" && of.jsonSchema != "":
			fields = append(fields, fmt.Sprintf(`"f%d":%s`, number, of.jsonSchema))
		default:
			continue
		}
		types = append(types, of)
	}

	switch f.format {
	case "avro":
		f.schema = `{"type":"record","name":"Row","fields":[` + strings.Join(fields, ",") + `]}`
	case "protobuf":
		f.schema = `syntax = "proto3"; package ` + f.topic + `; import "google/protobuf/timestamp.proto"; import "google/type/date.proto";
			message Row {` + strings.Join(fields, " ") + `}`
	case "json":
		f.schema = `{"type":"object","additionalProperties":false,"properties":` + jsonObject(fields) + `}`
	}

	return types
}

// save returns lines as one editor or another writes them.
func (g *valueGenerator) save(lines []string) []byte {
	text := strings.Join(lines, oneOf(g, "\n", "\r\n"))
	if g.IntN(3) > 0 {
		return []byte(oneOf(g, "", "\ufeff") + text)
	}

	var wide []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		wide = binary.LittleEndian.AppendUint16(wide, unit)
	}

	return wide
}

// encodingBroker is a broker with a registry, and the binary whose commands talk to it.
type encodingBroker struct{ binary, bootstrap, registry string }

func startEncodingBroker(t *testing.T) encodingBroker {
	dir := t.TempDir()
	executable, err := faults.Build(dir)
	if err != nil {
		t.Fatal(err)
	}
	port, err := ports.Take(1)
	if err != nil {
		t.Fatal(err)
	}

	registry := fmt.Sprint("127.0.0.1:", port)
	settings := map[string]string{"store.url": clustertest.LocalS3, "schema.registry.listener": registry}
	cluster, _ := clustertest.Start(t, 10*time.Minute, processes.Options{Binary: executable, Dir: dir, Brokers: 1, Settings: settings})

	return encodingBroker{executable, cluster.Bootstrap()[0], "http://" + registry}
}

// run returns the output of a command, which must neither fail nor warn.
func (b encodingBroker) run(t *testing.T, stdin []byte, args ...string) string {
	t.Helper()
	var said strings.Builder
	cmd := exec.CommandContext(t.Context(), b.binary, append(args, "-b", b.bootstrap, "--registry", b.registry)...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(stdin), &said

	out, err := cmd.Output()
	if err != nil || said.Len() > 0 {
		t.Fatalf("%q: %v: %s", args, err, &said)
	}

	return string(out)
}

func (b encodingBroker) publish(t *testing.T, f generatedFile) {
	t.Helper()
	b.run(t, []byte(f.schema), "schema", "register", f.topic+"-value", "--type", f.format)
	b.run(t, f.content, append([]string{"produce", f.topic, "--encode", "--partition", "0", "--quiet"}, f.flags...)...)
}

// expectRecords compares lines of JSON by their values.
func expectRecords(t *testing.T, f generatedFile, want, got []string) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("%s: expected %d records, found %d", f.topic, len(want), len(got))
	}

	for i := range want {
		if !reflect.DeepEqual(tokensByField(t, want[i]), tokensByField(t, got[i])) {
			t.Errorf("%s, %s with %q, record %d:\nexpected %s\n   found %s", f.topic, f.format, f.flags, i+1, want[i], got[i])
			return
		}
	}
}

// tokensByField parses a record, with each number as an exact fraction.
func tokensByField(t *testing.T, record string) map[string][]any {
	t.Helper()
	var fields map[string]json.RawMessage
	if err := json.Unmarshal([]byte(record), &fields); err != nil {
		t.Fatalf("%s: %v", record, err)
	}

	type fraction string
	tokens := map[string][]any{}
	for name, value := range fields {
		d := json.NewDecoder(bytes.NewReader(value))
		d.UseNumber()
		for token, err := d.Token(); err == nil; token, err = d.Token() {
			if number, ok := token.(json.Number); ok {
				exact, _ := new(big.Rat).SetString(string(number))
				token = fraction(exact.String())
			}
			tokens[name] = append(tokens[name], token)
		}
	}

	return tokens
}

func TestEncodedValuesComeBack(t *testing.T) {
	broker := startEncodingBroker(t)
	for seed := range *encodedFiles {
		f := generateFile(seed)
		broker.publish(t, f)

		out := broker.run(t, nil, "consume", f.topic, "--decode", "--partition", "0", "--until-end", "--quiet")
		expectRecords(t, f, f.ours, strings.Split(strings.TrimSuffix(out, "\n"), "\n"))
	}
}
