// Package jsontable gives a topic of plain JSON a table with typed columns, for `thermocline schema infer` and the
// console. Infer only reads. Apply then registers the schema, and has the table decode by it.
package jsontable

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
	"thermocline/cmd/internal/sample"
	"thermocline/metadata/schema"
	"thermocline/metadata/settings"
)

// limits leave half of ten seconds for connecting, inferring and registering.
var limits = sample.Limits{Records: 100_000, Bytes: 16 << 20, Time: 5 * time.Second}

// Version is a schema under a subject.
type Version struct {
	schema.Schema
	Number, ID int32
}

// Registry is the schema registry, with the caller's rights.
type Registry interface {
	// Latest returns nil for a subject that does not exist.
	Latest(ctx context.Context, subject string) (*Version, error)
	Resolve(ctx context.Context, r schema.Reference) (schema.Schema, error)
	// Check returns why the subject's compatibility level refuses a schema, or nothing.
	Check(ctx context.Context, subject string, s schema.Schema) ([]string, error)
	Register(ctx context.Context, subject string, s schema.Schema) (Version, error)
}

// Options say what to infer a schema for.
type Options struct {
	Kafka    *kgo.Client
	Registry Registry
	Topic    string
	// Subject is by default the one that the table names, or else TOPIC-value.
	Subject string
	// Mode is the table's. If it is empty, the topic's setting stays.
	Mode string
	// Unfit is called only for a table with typed columns.
	Unfit func(ctx context.Context, topic kadm.TopicID) (Rows, error)
}

// Rows are some that a table's schema has not fitted.
type Rows struct {
	Values [][]byte
	// OlderColumns tells that the table has a revision before columns.JSONFormats.
	OlderColumns bool
	// HasText tells that it has a column with the text of older records.
	HasText bool
}

// Refusal is an error that lies in what was asked for, so that trying again does not help.
type Refusal struct{ error }

// Unwrap gives the cause.
func (r Refusal) Unwrap() error { return r.error }

// Plan is an inferred schema, and what it takes to apply that.
type Plan struct {
	Report Inference

	found *schema.Inference
	o     Options
	table settings.TopicTable
	// latest is the subject's version, and base the one that was widened. Either may be nil.
	latest, base *Version
	// olderColumns and hasText are those of Rows.
	olderColumns, hasText bool
	// obstacle is why it cannot be applied, as far as reading shows that.
	obstacle error
}

// Infer samples a topic. It widens the schema that the table has, or makes a new one.
func Infer(ctx context.Context, o Options) (*Plan, error) {
	if err := o.check(); err != nil {
		return nil, Refusal{err}
	}

	listed, err := kadm.NewClient(o.Kafka).ListTopicsWithInternal(ctx, o.Topic)
	topic := listed[o.Topic]
	if err = cmp.Or(err, topic.Err); err != nil {
		return nil, fmt.Errorf("topic %s: %w", cli.Shown(o.Topic), cli.Refused(err, ""))
	}

	p := &Plan{o: o}
	p.readSettings(ctx)

	taken, unfit, err := p.gather(ctx, topic)
	if err != nil {
		return nil, err
	}
	if err := p.infer(ctx, taken, unfit); err != nil {
		return nil, err
	}

	p.obstacle = cmp.Or(p.obstacle, p.checkRecords(), p.checkSubject())
	if p.obstacle == nil {
		p.obstacle = p.checkLevel(ctx)
	}
	if p.obstacle != nil {
		p.Report.Obstacle = p.obstacle.Error()
	}
	return p, nil
}

func (o *Options) check() error {
	if !slices.Contains([]string{"", settings.ModeAppend, settings.ModeUpsert, settings.ModeDebezium}, o.Mode) {
		return fmt.Errorf("the mode: expected append, upsert or debezium, found %.40q", o.Mode)
	}
	if o.Subject == "" {
		return nil
	}
	return schema.CheckSubject(o.Subject)
}

// readSettings goes on without them, since a user who may only read the topic can still have a schema printed.
func (p *Plan) readSettings(ctx context.Context) {
	config := map[string]string{}

	described, err := kadm.NewClient(p.o.Kafka).DescribeTopicConfigs(ctx, p.o.Topic)
	for _, resource := range described {
		err = cmp.Or(err, resource.Err)
		for _, c := range resource.Configs {
			config[c.Key] = c.MaybeValue()
		}
	}
	if err != nil {
		p.obstacle = fmt.Errorf("the settings of %s cannot be read, so it is not known whether it has a table: %w", p.o.Topic, cli.Refused(err, ""))
	}

	p.table = settings.TableOf(config)
	p.Report.Topic = p.o.Topic
	p.Report.Subject = cmp.Or(p.o.Subject, p.table.ValueSubject, p.o.Topic+"-value")
}

// gather reads the topic, the table and the registry at the same time. Only the first must succeed.
func (p *Plan) gather(ctx context.Context, topic kadm.TopicDetail) (*sample.Sample, [][]byte, error) {
	within, cancel := context.WithTimeout(ctx, limits.Time)
	defer cancel()

	var unfit Rows
	var unfitErr, registryErr error
	var others sync.WaitGroup
	others.Go(func() { registryErr = p.readSubject(within) })
	if p.table.Values == "schema" {
		others.Go(func() { unfit, unfitErr = p.o.Unfit(within, topic.ID) })
	}

	taken, err := sample.Take(ctx, p.o.Kafka, topic, limits)
	if err != nil {
		cancel()
	}
	others.Wait()

	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return nil, nil, fmt.Errorf("sampling %s needs an ACL that allows Read on it: %w", topic.Topic, kerr.TopicAuthorizationFailed)
	} else if err != nil {
		return nil, nil, err
	}

	if taken.Failure != nil {
		p.warn("a part of the topic could not be read: %v", taken.Failure)
	}
	if unfitErr != nil && (!taken.Complete || p.table.Outlives()) {
		p.warn("the rows that the table's schema does not fit could not be read, so a rare field may be missing: %v", unfitErr)
	}
	p.olderColumns, p.hasText = unfit.OlderColumns, unfit.HasText || p.table.Values == "text"
	if unfit.OlderColumns {
		p.warn("this table has had a schema since an earlier release, and goes on decoding as that did: dates stay strings, " +
			"and integers beyond 64 bits are not decoded. To change that, switch it off for a minute")
	}

	if registryErr != nil {
		p.obstacle = cmp.Or(p.obstacle, registryErr)
	}
	if registryErr != nil && (p.o.Subject != "" || p.table.ValueSubject != "") {
		p.warn("the registered schema could not be read, so this one may lack some of its fields")
	}
	return taken, unfit.Values, nil
}

// readSubject chooses the schema to widen. A new subject begins with the table's, so that no field is lost.
func (p *Plan) readSubject(ctx context.Context) (err error) {
	if p.latest, err = p.o.Registry.Latest(ctx, p.Report.Subject); err != nil {
		return fmt.Errorf("the subject %s: %w", cli.Shown(p.Report.Subject), err)
	}

	base := p.latest
	if named := p.table.ValueSubject; base == nil && named != "" && named != p.Report.Subject {
		if base, err = p.o.Registry.Latest(ctx, named); err != nil {
			return fmt.Errorf("the table's subject %s: %w", cli.Shown(named), err)
		}
	}

	if base != nil && base.Type == schema.JSON && (base != p.latest || p.mayWiden()) {
		p.base = base
	}
	return nil
}

// mayWiden tells whether the subject's latest version is meant for this table. Serializers use TOPIC-value too.
func (p *Plan) mayWiden() bool {
	return p.o.Subject != "" || p.table.ValueSubject != "" || schema.IsInferred(p.latest.Schema)
}

func (p *Plan) infer(ctx context.Context, taken *sample.Sample, unfit [][]byte) (err error) {
	unfit = notAmong(unfit, taken.Values)
	values, embedded := PlainValues(slices.Concat(taken.Values, unfit), p.o.Subject != "" || p.table.ValueSubject != "")

	p.Report.Sample = Sampled{
		Records: len(values), FromTable: len(unfit), Partitions: taken.Partitions, Complete: taken.Complete,
		Tombstones: taken.Tombstones, WithSchema: taken.Tagged + embedded,
	}

	var base schema.Schema
	if p.base != nil {
		base = p.base.Schema
	}
	resolve := func(r schema.Reference) (schema.Schema, error) { return p.o.Registry.Resolve(ctx, r) }

	if p.found, err = schema.Infer(values, base, resolve); err != nil {
		return err
	}
	if p.found.Schema == "" {
		return Refusal{p.nothingToInfer()}
	}

	p.report()
	return nil
}

// notAmong drops the values that are in the sample too. Twice, each of their names would seem to repeat.
func notAmong(values, sampled [][]byte) [][]byte {
	if len(values) == 0 {
		return nil
	}

	seed, known := maphash.MakeSeed(), map[uint64]bool{}
	for _, v := range sampled {
		known[maphash.Bytes(seed, v)] = true
	}
	return slices.DeleteFunc(values, func(v []byte) bool { return known[maphash.Bytes(seed, v)] })
}

// PlainValues drops the records that carry their schema, and counts them. A table needs no subject for those.
// If it has one, those whose schema is null are plain too, since nothing else can give their fields columns.
func PlainValues(values [][]byte, hasSubject bool) (plain [][]byte, embedded int) {
	plain = slices.DeleteFunc(values, func(value []byte) bool {
		carried := carriedSchema(value)
		return carried != nil && (!hasSubject || string(carried) != "null")
	})
	return plain, len(values) - len(plain)
}

// carriedSchema returns that of a value of Kafka Connect's JsonConverter with schemas.enable=true, and else nil.
func carriedSchema(value []byte) json.RawMessage {
	if !bytes.Contains(value, []byte(`"payload"`)) {
		return nil
	}
	if _, _, ok, err := new(schema.Embedded).Find(value); !ok || err != nil {
		return nil
	}

	// Find looks only at the beginning, and the converter allows no further member.
	var members map[string]json.RawMessage
	if err := json.Unmarshal(value, &members); err != nil || len(members) != 2 {
		return nil
	}
	return members["schema"]
}

func (p *Plan) nothingToInfer() error {
	s, topic := p.Report.Sample, p.o.Topic
	switch {
	case s.WithSchema > 0:
		return fmt.Errorf("expected plain JSON in %[1]s, found records that name or carry their schema. "+
			"For typed columns, those need only `thermocline topic alter %[1]s --config %[2]s=schema`", topic, settings.TableValues)
	case s.Records > 0:
		return fmt.Errorf("expected JSON in %[1]s, found none with a value in %[2]d records. "+
			"For other text, `thermocline topic alter %[1]s --config %[3]s=text` gives a table", topic, s.Records, settings.TableValues)
	}
	return fmt.Errorf("expected records with a value in %s, found none that is committed: publish some, and infer the schema then", topic)
}

func (p *Plan) warn(format string, args ...any) {
	p.Report.Warnings = append(p.Report.Warnings, fmt.Sprintf(format, args...))
}
