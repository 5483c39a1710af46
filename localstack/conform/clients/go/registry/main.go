// Command registry runs franz-go's client against the schema registry; schemas_test.go says how it is run.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"
)

// format has a schema that is referred to, and three versions of one that refers to it. The last is incompatible.
type format struct {
	of          sr.SchemaType
	name, place string
	flight      string
	seats       [3]string
	// record is {"to":{"code":"AMS"}} in the first version.
	record string
	index  []int
}

var formats = []format{
	{
		of:     sr.TypeAvro,
		name:   "go.Place",
		place:  `{"type":"record","name":"go.Place","fields":[{"name":"code","type":"string"}]}`,
		flight: `{"type":"record","name":"go.Flight","fields":[{"name":"to","type":"go.Place"}%s]}`,
		seats:  [3]string{"", `,{"name":"seats","type":"long","default":0}`, `,{"name":"seats","type":"int"}`},
		record: "\x06AMS",
	},
	{
		of:     sr.TypeProtobuf,
		name:   "go/place.proto",
		place:  `syntax = "proto3"; message Place { string code = 1; }`,
		flight: `syntax = "proto3"; import "go/place.proto"; message Flight { Place to = 1; %s }`,
		seats:  [3]string{"", "int32 seats = 2;", "string seats = 2;"},
		record: "\x0a\x05\x0a\x03AMS",
		index:  []int{0},
	},
	{
		of:     sr.TypeJSON,
		name:   "go-place.json",
		place:  `{"type":"object","properties":{"code":{"type":"string"}}}`,
		flight: `{"type":"object","additionalProperties":false,"properties":{"to":{"$ref":"go-place.json"}%s}}`,
		seats:  [3]string{"", `,"seats":{"type":"number"}`, `,"seats":{"type":"integer"}`},
		record: `{"to":{"code":"AMS"}}`,
	},
}

var ctx = context.Background()

func (f format) subject() string { return "go-" + f.of.String() + "-value" }

func (f format) version(i int) sr.Schema {
	return sr.Schema{
		Type:       f.of,
		Schema:     fmt.Sprintf(f.flight, f.seats[i]),
		References: []sr.SchemaReference{{Name: f.name, Subject: f.name, Version: 1}},
	}
}

// retry repeats a request that met the broker as it was killed: the client does not.
func retry[T any](request func() (T, error)) (v T, err error) {
	for range 3 {
		v, err = request()
		if err == nil || errors.As(err, new(*sr.ResponseError)) {
			break
		}
	}
	return v, err
}

// begin registers the first version, and prints a record of it with the JSON that it must decode to.
func (f format) begin(client *sr.Client) error {
	if _, err := client.CreateSchema(ctx, f.name, sr.Schema{Type: f.of, Schema: f.place}); err != nil {
		return err
	}
	first, err := client.CreateSchema(ctx, f.subject(), f.version(0))
	if err != nil {
		return err
	}

	header, err := new(sr.ConfluentHeader).AppendEncode(nil, first.ID, f.index)
	sample := map[string]any{"value": append(header, f.record...), "json": json.RawMessage(`{"to":{"code":"AMS"}}`)}
	return errors.Join(err, json.NewEncoder(os.Stdout).Encode(sample))
}

// evolve changes the subject through client, and looks at it through other.
func (f format) evolve(client, other *sr.Client) error {
	second, err := retry(func() (sr.SubjectSchema, error) { return client.CreateSchema(ctx, f.subject(), f.version(1)) })
	if err != nil || second.Version != 2 {
		return fmt.Errorf("the second version: found %+v, %v", second, err)
	}

	_, err = retry(func() (sr.SubjectSchema, error) { return client.CreateSchema(ctx, f.subject(), f.version(2)) })
	refusal, ok := errors.AsType[*sr.ResponseError](err)
	if !ok || refusal.SchemaError() != sr.ErrIncompatibleSchema || !strings.Contains(refusal.Message, "seats") {
		return fmt.Errorf("the incompatible version: found %v", err)
	}

	found, err := other.LookupSchema(ctx, f.subject(), f.version(1))
	if err != nil || found.ID != second.ID || found.Type != f.of {
		return fmt.Errorf("the look-up at another broker: found %+v, %v", found, err)
	}
	referrers, err := other.SchemaReferences(ctx, f.name, 1)
	if len(referrers) != 2 {
		return fmt.Errorf("expected two schemas that refer to %s, found %+v, %v", f.name, referrers, err)
	}

	set := other.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatNone}, f.subject())[0]
	if set.Err != nil || set.Level != sr.CompatNone {
		return fmt.Errorf("the level: found %+v", set)
	}
	verdict, err := other.CheckCompatibility(ctx, f.subject(), -1, f.version(2))
	if !verdict.Is {
		return fmt.Errorf("at the level NONE: found %+v, %v", verdict, err)
	}

	return errors.Join(other.DeleteSchema(ctx, f.subject(), 2, sr.SoftDelete), other.DeleteSchema(ctx, f.subject(), 2, sr.HardDelete))
}

func run(urls []string) error {
	client, err := sr.NewClient(sr.URLs(urls...))
	other, otherErr := sr.NewClient(sr.URLs(urls[2]))
	if err = errors.Join(err, otherErr); err != nil {
		return err
	}

	for _, f := range formats {
		err = errors.Join(err, f.begin(client))
	}

	// The runner answers with a line when it kills a broker.
	_, _ = fmt.Fprintln(os.Stdout, "ready") // the runner notices a failure
	bufio.NewScanner(os.Stdin).Scan()

	for _, f := range formats {
		err = errors.Join(err, f.evolve(client, other))
	}
	return err
}

func main() {
	if err := run(strings.Split(os.Args[1], ",")); err != nil {
		panic(err)
	}
}
