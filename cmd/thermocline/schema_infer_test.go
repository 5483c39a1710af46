package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/internal/jsontable"
)

// infer runs the command with -b as its only address, and returns what it has printed.
func (s *schemaStack) infer(args string) (stdout, stderr string, _ error) {
	var out, said strings.Builder
	cmd := root()
	cmd.SetOut(&out)
	cmd.SetErr(&said)
	cmd.SetArgs(append(strings.Fields("schema infer "+args), "-b", s.kafka))

	err := cmd.ExecuteContext(s.t.Context())
	return out.String(), said.String(), err
}

// expectInfer wants each text on standard error or in the error. The first begins with "error: " if there must be one.
func (s *schemaStack) expectInfer(args string, wanted ...string) {
	s.t.Helper()
	_, said, err := s.infer(args)

	first, fails := strings.CutPrefix(wanted[0], "error: ")
	for _, want := range append(wanted[1:], first) {
		if fails != (err != nil) || !strings.Contains(fmt.Sprint(said, err), want) {
			s.t.Errorf("schema infer %s: expected %q, found %q, %v", args, want, said, err)
		}
	}
}

func (s *schemaStack) inference(args string) (r jsontable.Inference) {
	s.t.Helper()
	out, _, err := s.infer(args + " -o json")
	if err = errors.Join(err, json.Unmarshal([]byte(out), &r)); err != nil {
		s.t.Fatal(err)
	}
	return r
}

func (s *schemaStack) kafkaCommand(stdin, command string) string {
	s.t.Helper()
	return mustCLI(s.t, stdin, append(strings.Fields(command), "-b", s.kafka)...)
}

func TestSchemaInfer(t *testing.T) {
	stack := startSchemaStack(t)

	for name, part := range map[string]func(*schemaStack){
		"applies and widens":           (*schemaStack).appliesAndWidens,
		"has nothing to infer from":    (*schemaStack).hasNothingToInferFrom,
		"minds others' subjects":       (*schemaStack).mindsOthersSubjects,
		"reads only what is committed": (*schemaStack).readsOnlyWhatIsCommitted,
		"offers the mode debezium":     (*schemaStack).offersDebezium,
		"learns from the table":        (*schemaStack).learnsFromTheTable,
		"tells envelopes from events":  (*schemaStack).tellsEnvelopesFromEvents,
		"names what the table takes":   (*schemaStack).namesWhatTheTableTakes,
	} {
		t.Run(name, func(t *testing.T) {
			s := *stack
			s.t = t
			part(&s)
		})
	}
}

func (s *schemaStack) appliesAndWidens() {
	s.kafkaCommand(`{"n":1,"on":"2024-02-29","id":7,"\u001b[2J":1}`+"\n"+`{"n":2,"id":"x","\u001b[2J":"a"}`+"\nplain text\n", "produce clicks")

	printed, said, err := s.infer("clicks")
	if err != nil || !json.Valid([]byte(printed)) || !strings.Contains(printed, `"format": "date"`) || strings.Contains(printed+said, "\x1b") {
		s.t.Errorf("expected only a schema with a date, and no command for the terminal, found %q and %q, %v", printed, said, err)
	}
	s.expectInfer("clicks", "2 of 3 records fit (the whole topic)", "id: number (1), string (1)", "1 that are not JSON", "Nothing was changed")
	s.expect("", "schema list clicks-value", "error: there is no subject")

	s.expectInfer("clicks --apply", "now decodes by version 1 of clicks-value")
	s.expect("", "schema get clicks-value", printed)
	if found := s.kafkaCommand("", "topic describe clicks"); !strings.Contains(found, "thermocline.table=schema") || !strings.Contains(found, "value.subject=clicks-value") {
		s.t.Errorf("expected the table's settings, found %s", found)
	}
	s.expectInfer("clicks --apply", "version 1 of clicks-value already")

	// The fields of records that are gone stay.
	s.kafkaCommand("", "topic empty clicks")
	s.kafkaCommand(`{"n":0.5,"extra":true}`, "produce clicks")
	s.expect("", "schema config clicks-value --level FULL", "FULL")
	s.expectInfer("clicks --apply", "error: nothing was changed", "schema config clicks-value --level BACKWARD", "--subject clicks-table")

	s.expect("", "schema config clicks-value --level BACKWARD_TRANSITIVE", "BACKWARD")
	s.expectInfer("clicks --apply", "version 2 of", "extra: new, boolean", "n goes from long to double", "__2")
	s.expect("", "schema get clicks-value", `"format": "date"`)

	if r := s.inference("clicks --apply --subject clicks-table"); !r.Applied || r.Version != 1 || !strings.Contains(r.Schema, `"on"`) {
		s.t.Errorf("expected a new subject with all fields of the former one, found %+v", r)
	}

	s.kafkaCommand(`{"extra":"yes","EXTRA":1}`, "produce clicks")
	s.expectInfer("clicks", "extra goes from boolean to JSON text", `name or name__2 may have the values of the field "EXTRA"`)
}

func (s *schemaStack) hasNothingToInferFrom() {
	s.expectInfer("absent", "error: does not exist")
	s.kafkaCommand("", "topic create lines -p 3")
	s.expectInfer("lines", "error: publish some")
	s.expectInfer("lines --mode sideways", "error: expected append, upsert or debezium")

	s.kafkaCommand("one\ntwo\n", "produce lines")
	s.expectInfer("lines", "error: thermocline.table=text")
	s.kafkaCommand("3\n", "produce lines")
	s.expectInfer("lines --apply", "error: 2 of 3 records that are not")

	s.kafkaCommand(`{"schema":{"type":"int32"},"payload":7}`, "produce connect")
	s.expectInfer("connect", "error: thermocline.table=schema")
}

func (s *schemaStack) tellsEnvelopesFromEvents() {
	s.kafkaCommand(`{"schema":null,"payload":{"a":1},"id":1}`+"\n"+`{"schema":{"type":"string"},"payload":{"a":2},"id":2}`, "produce hooks")
	s.expectInfer("hooks --apply", "2 of 2 records fit")

	s.kafkaCommand(`{"schema":null,"payload":{"b":1}}`, "produce hooks")
	s.expectInfer("hooks", "3 of 3 records fit", "payload.b: new, integer")
	s.awaitDescription("hooks", "payload.b integer missing")

	s.kafkaCommand(`{"schema":null,"payload":{"a":1}}`, "produce untyped")
	s.expectInfer("untyped", "error: name or carry their schema")
	s.expectInfer("untyped --subject untyped-table", "1 of 1 records fit")
}

func (s *schemaStack) namesWhatTheTableTakes() {
	s.kafkaCommand("", "topic create sensors -p 1 --config thermocline.table=text")
	s.kafkaCommand(`{"value":1,"Kafka-Offset":1,"_deleted":0,"kafka":{"key":1}}`, "produce sensors")
	s.awaitDescription("sensors", "value string")
	s.expectInfer("sensors --apply", "value gets a column that ends with __2", "Kafka-Offset gets a column that ends with __2")

	s.kafkaCommand(`{"value":0.5,"Kafka-Offset":"1","_deleted":true,"kafka":{"key":"a"}}`, "produce sensors")
	var numbered []string
	for _, c := range s.inference("sensors").Retyped {
		if strings.Contains(c.Effect, "begin with name__2 and name__3") {
			numbered = append(numbered, c.Field)
		}
	}
	if fmt.Sprint(numbered) != "[Kafka-Offset _deleted value]" {
		s.t.Errorf("expected a warning for each field whose name the table has taken, found one for %q", numbered)
	}
}

// awaitDescription waits until a table's description has some words, and returns it with single spaces.
func (s *schemaStack) awaitDescription(topic, want string) string {
	s.t.Helper()
	s.kafkaCommand("", "topic roll "+topic+" --wait")

	for deadline := time.Now().Add(2 * time.Minute); ; <-time.After(200 * time.Millisecond) {
		printed := mustCLI(s.t, "", "table", "describe", topic, "--http", fmt.Sprint("127.0.0.1:", s.port+3))
		if described := strings.Join(strings.Fields(printed), " "); strings.Contains(described, want) {
			return described
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("expected %q, found %s", want, printed)
		}
	}
}

func (s *schemaStack) mindsOthersSubjects() {
	s.kafkaCommand(`{"a":1}`, "produce avro")
	s.expect(`"long"`, "schema register avro-value", "version 1")
	s.expectInfer("avro", "--apply would fail")
	s.expectInfer("avro --apply --subject avro-value", "error: found AVRO")

	s.kafkaCommand(`{"a":1,"b":2}`, "produce shared")
	s.expect(`{"type":"object","properties":{"a":{"type":"integer"}}}`, "schema register shared-value --type json", "version 1")
	s.expectInfer("shared --apply", "error: serializers may use it")
	s.expectInfer("shared --apply --subject shared-value", "error: --level NONE")

	s.expect(`{"a":1}`, "produce shared --encode", "")
	s.expectInfer("shared --apply", "error: 1 records that name or carry their schema")
	s.expectInfer("shared --apply --subject shared-table", "warning: 1 sampled records name", "version 1 of shared-table")

	// A setting that the brokers refuse is found before the schema is registered.
	s.kafkaCommand("", "topic create kept --config thermocline.table=text --config thermocline.table.retention.ms=-1")
	s.kafkaCommand(`{"a":1}`, "produce kept")
	s.expectInfer("kept --apply --mode upsert", "error: nothing was changed: the settings of kept")
	s.expect("", "schema list kept-value", "error: there is no subject")
}

func (s *schemaStack) readsOnlyWhatIsCommitted() {
	s.kafkaCommand("", "topic create ledger -p 1")
	cl, err := kgo.NewClient(kgo.SeedBrokers(s.kafka), kgo.TransactionalID("ledger"), kgo.DefaultProduceTopic("ledger"))
	if err != nil {
		s.t.Fatal(err)
	}
	defer cl.Close()

	for _, name := range []string{"aborted", "first", "aborted", "second", "open"} {
		records := []*kgo.Record{kgo.StringRecord(`{"` + name + `":1}`), {Key: []byte("deleted")}}
		err := errors.Join(cl.BeginTransaction(), cl.ProduceSync(s.t.Context(), records...).FirstErr())
		if name != "open" {
			err = errors.Join(err, cl.EndTransaction(s.t.Context(), name != "aborted"))
		}
		if err != nil {
			s.t.Fatal(err)
		}
	}

	want := jsontable.Sampled{Records: 2, Tombstones: 2, Partitions: 1, Complete: true}
	for _, where := range []string{"hot", "cold"} {
		if r := s.inference("ledger"); r.Sample != want || strings.Contains(r.Schema, "aborted") || strings.Contains(r.Schema, "open") {
			s.t.Errorf("%s: expected only committed records, found %+v and %s", where, r.Sample, r.Schema)
		}
		s.kafkaCommand("", "topic roll ledger --wait")
	}
}

func (s *schemaStack) offersDebezium() {
	s.kafkaCommand(`{"before":null,"after":{"id":1},"source":{"connector":"postgresql"},"op":"c"}`, "produce shop.orders")

	s.expectInfer("shop.orders --apply", "add --mode debezium")
	if r := s.inference("shop.orders --apply --mode debezium"); !r.Debezium || !r.Applied || r.Version != 1 {
		s.t.Errorf("expected the first version in the mode debezium, found %+v", r)
	}
	if found := s.kafkaCommand("", "topic describe shop.orders"); !strings.Contains(found, "thermocline.table.mode=debezium") {
		s.t.Errorf("expected the mode debezium, found %s", found)
	}
}

// The topic gives up its records, so that only the table can tell of the rare field.
func (s *schemaStack) learnsFromTheTable() {
	s.kafkaCommand("", "topic create events -p 1 --config thermocline.table.retention.ms=-1 --config thermocline.table.erase=false")
	s.kafkaCommand(`{"a":1}`, "produce events")
	s.expectInfer("events --apply", "version 1")
	s.kafkaCommand(`{"a":2,"rare":[1]}`, "produce events")

	if described := s.awaitDescription("events", "thermocline schema infer events --apply"); !strings.Contains(described, "rare array missing") {
		s.t.Errorf("expected the field that the schema lacks, found %s", described)
	}

	s.kafkaCommand("", "topic empty events --with-table")
	s.expectInfer("events --http "+strings.TrimPrefix(s.registry, "http://"), "a rare field may be missing")
	s.expectInfer("events --apply", "1 from the table", "rare: new, array", "version 2")

	http := fmt.Sprint("127.0.0.1:", s.port+3)
	if found := mustCLI(s.t, "", "table", "describe", "events", "--http", http); strings.Contains(found, "schema infer") {
		s.t.Errorf("expected no more advice, found %s", found)
	}
}
