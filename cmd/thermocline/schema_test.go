package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// schemaStack is a local stack of one broker, and the commands that talk to it.
type schemaStack struct {
	*stack
	t                    *testing.T
	dir, kafka, registry string
	port                 int
}

func startSchemaStack(t *testing.T) *schemaStack {
	s := &schemaStack{t: t, dir: t.TempDir(), port: devPorts(t)}
	s.stack, s.kafka = devProcess(t, s.dir, s.port, "--brokers", "1", "--set", "restore.age.ms=1s"), fmt.Sprintf("127.0.0.1:%d", s.port)
	s.waitReady(t)
	s.registry = regexp.MustCompile(`schemas +(\S+)`).FindStringSubmatch(s.output())[1]
	t.Cleanup(func() { s.interrupt(t) })
	return s
}

// expect runs a command. Its output, or else its error, must contain want.
func (s *schemaStack) expect(stdin, command, want string) {
	s.t.Helper()
	out, err := execute(s.t, stdin, append(strings.Fields(command), "-b", s.kafka, "--registry", s.registry)...)
	if failure, wanted := strings.CutPrefix(want, "error: "); wanted != (err != nil) || !strings.Contains(fmt.Sprint(out, err), failure) {
		s.t.Errorf("%s: expected %q, found %q, %v", command, want, out, err)
	}
}

// expectWarning runs a command that must succeed, and write want to standard error.
func (s *schemaStack) expectWarning(command, want string) {
	s.t.Helper()
	var said strings.Builder
	cmd := root()
	cmd.SetOut(io.Discard)
	cmd.SetErr(&said)
	cmd.SetArgs(append(strings.Fields(command), "-b", s.kafka, "--registry", s.registry))

	if err := cmd.ExecuteContext(s.t.Context()); err != nil || !strings.Contains(said.String(), want) {
		s.t.Errorf("%s: expected the warning %q, found %q, %v", command, want, said.String(), err)
	}
}

const (
	placeSchema = `{"type":"enum","name":"Place","symbols":["AMS","SFO"]}`
	orderSchema = `{"type":"record","name":"Order","fields":[{"name":"zip","type":"string"},{"name":"count","type":["null","int"]},
		{"name":"paid","type":"boolean","default":false},{"name":"to","type":"Place"}]}`
	orders = `{"zip":"01234","count":7,"paid":true,"to":"AMS"}` + "\n" + `{"zip":"","count":null,"paid":false,"to":"SFO"}` + "\n"
)

func TestSchemasFromRegistrationToMovingOut(t *testing.T) {
	from, to := startSchemaStack(t), startSchemaStack(t)
	from.expect("{}", "produce orders --encode", "error: thermocline schema register orders-value")
	from.expect(placeSchema, "schema register place", "place: version 1, id 1")
	from.expect("\ufeff"+orderSchema, "schema register orders-value --reference Place=place", "version 1, id 2")
	from.expect(`"string"`, "schema register orders-key", "id 3")
	from.expect(`{"type":"string"}`, "schema register orders-key", "error: --type")
	from.expect(strings.Replace(orderSchema, `"string"`, `"int"`, 1), "schema check orders-value --reference Place=place:1", "error: field zip")
	const western = "{\"type\":\"record\",\"name\":\"P\",\n\"fields\":[{\"name\":\"n\",\"type\":\"string\",\"default\":\"M\xfcller\"}]}"
	from.expect(western, "schema register person", "error: line 2 is not UTF-8: name the file's encoding, such as --encoding windows-1252")
	from.expect(western, "schema check place --encoding windows-1252", "error: record P")
	from.expect("", "schema get --id 1", `"name": "Place"`)
	from.expect(`syntax = "proto3"; message A {} message B { sint32 n = 1; }`, "schema register gone", "id 4")
	from.expect(`{"n":-1}`, "produce other --subject gone --message B", "")
	from.expect("", "schema delete gone", "deleted version 1")
	from.expect("", "schema config orders-value --level full", "level FULL, mode READWRITE")

	mustCLI(t, "", "topic", "create", "orders", "-p", "1", "-b", from.kafka)
	from.expect("zip,count,paid,to\n01234,007,TRUE,AMS\n,,,SFO\n", "produce orders --encode --encode-key --input csv --key-field to", "")
	from.expect("zip,count,to\n1,x,AMS\n", "produce orders --encode --input csv", "error: line 2: the value does not fit the schema: field count")
	from.expect("zip;count;to\n1;1,5;AMS\n", "produce orders --encode --input csv", "error: --decimal-comma")
	from.expect("plain\n\x00\x00\x00\x00\x09?\n", "produce orders --encoding raw", "")
	const decoded = orders + "plain\n\x00\x00\x00\x00\x09?\n"
	from.expect("", "consume orders -e -q", "\x00\x00\x00\x00\x02\x0a01234\x02\x0e\x01\x00\n")
	from.expect("", "consume orders -e -q --decode", orders)
	from.expectWarning("consume orders -e -q --decode", "orders/0 offset 2: the value names no schema")
	from.expect("", "consume orders -e -q --decode -f json", `"key":"AMS","value":{"zip":"01234",`)

	mustCLI(t, "", "topic", "roll", "orders", "--wait", "-b", from.kafka)
	secret, err := os.ReadFile(filepath.Join(from.dir, "data", "s3-secret"))
	if err != nil {
		t.Fatal(err)
	}
	store := fmt.Sprintf("minio://thermocline:%s@127.0.0.1:%d/thermocline/cluster", strings.TrimSpace(string(secret)), from.port+4)
	file := filepath.Join(t.TempDir(), "orders")
	mustCLI(t, "", "replay", "orders", "--store", store, "--decode", "-q", "--output", file)
	if got, _ := os.ReadFile(file); string(got) != decoded {
		t.Errorf("replay: expected %q, found %q", decoded, got)
	}

	mirror := "mirror --from " + from.kafka + " --from-registry " + from.registry
	to.expect("", mirror+" --verify", "error: subject place: not copied yet")
	to.expect("", mirror+" --once", "")
	to.expect(`"int"`, "schema register early", "error: IMPORT")
	to.expect("", mirror+" --verify", "equal")
	from.expect(`"long"`, "schema register late", "id 5")
	to.expect("", mirror+" --cut-over --quiet-for 1ms", "cut over")
	to.expect("", "consume orders -e -q --decode", orders)
	to.expect("", "consume other -e -q --decode", `{"n":-1}`)
	to.expect("", "schema list gone --deleted", "1 (deleted)")
	to.expect("", "schema config orders-value", "level FULL, mode READWRITE")
	to.expect(`"int"`, "schema register new", "version 1")
	to.expect("", "schema get --id 6", "error: not found")

	from.expect(`"double"`, "schema register new", "id 6")
	from.expect("x", "produce third", "")
	to.expect("", mirror+" --once", "error: the target has another schema there")
}
