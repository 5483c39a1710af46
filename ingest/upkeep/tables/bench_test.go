package tables

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"testing"
	"time"

	"thermocline/metadata/schema"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/schemalog"
	"thermocline/wal/batch"
)

var flightSchemas = map[string]schema.Schema{
	"avro": {Type: schema.Avro, Text: `{"type":"record","name":"Flight","fields":[{"name":"date","type":"string"},{"name":"delay","type":"int"},
		{"name":"distance","type":"int"},{"name":"origin","type":"string"},{"name":"destination","type":"string"}]}`},
	"protobuf": {Type: schema.Protobuf, Text: `syntax = "proto3"; message Flight { string date = 1; sint32 delay = 2; int32 distance = 3; string origin = 4; string destination = 5; }`},
	"json": {Type: schema.JSON, Text: `{"type":"object","properties":{"date":{"type":"string"},"delay":{"type":"integer"},"distance":{"type":"integer"},
		"origin":{"type":"string"},"destination":{"type":"string"}}}`},
}

// BenchmarkHistory takes in the demo's flights, which are small records. Its bytes are those of the uncompressed
// batches. Run it with -cpu 1 for the figure of one core.
func BenchmarkHistory(b *testing.B) {
	must := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	file, err := os.ReadFile("../../../localstack/demo/data/flights-2k.json")
	must(err)
	var flights []json.RawMessage
	must(json.Unmarshal(file, &flights))
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	registry := schemalog.New(schemalog.Options{Store: memory.New(memory.Options{}), Cluster: "c", Logger: slog.New(slog.DiscardHandler)})
	go registry.Run(ctx)
	for _, format := range []string{"bytes", "avro", "protobuf", "json"} {
		encode, mode := func(text []byte) ([]byte, error) { return text, nil }, format
		if s, typed := flightSchemas[format]; typed {
			encode, mode = register(b, registry, format, s).Encode, modeSchema
		}
		plain, packed := batch.NewBuilder(batch.BuilderOptions{}), batch.NewBuilder(batch.BuilderOptions{Codec: batch.Zstd})
		for i, text := range flights {
			value, err := encode(text)
			must(err)
			plain.Add(int64(i), nil, value)
			packed.Add(int64(i), nil, value)
		}
		const batches = 200
		log, one, size := newLog(4), packed.Build(), len(plain.Build())
		for i := range batches {
			log.add(i%4, one)
		}
		b.Run(format, func(b *testing.B) {
			b.SetBytes(int64(batches * size))
			for now := time.Now(); b.Loop(); {
				w := newWriter(b, memory.New(memory.Options{}), log, &now)
				w.registry = registry.Read
				settle(b, w, newTopic(4, mode), &progress{})
			}
			b.ReportMetric(float64(b.N*batches*len(flights))/b.Elapsed().Seconds(), "rows/s")
		})
	}
}

func register(t testing.TB, registry *schemalog.Log, subject string, s schema.Schema) *schema.Encoder {
	var version schema.Version
	change, err := registry.Change(t.Context(), func(state *schema.State) (proposal *schema.Proposal, err error) {
		version, proposal, err = state.Register(schema.Request{Subject: subject, Schema: s})
		return proposal, err
	})
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := schema.Parse(s, nil)
	if err != nil {
		t.Fatal(err)
	}
	if change.Definition != nil {
		version.Definition = change.Definition
	}
	encoder, err := parsed.Encoder(version.ID, "")
	if err != nil {
		t.Fatal(err)
	}
	return encoder
}
