package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"

	"github.com/spf13/pflag"

	"thermocline/cmd/cli"
	"thermocline/cmd/input"
	"thermocline/cmd/internal/encode"
	"thermocline/cmd/registry/client"
	"thermocline/metadata/schema"
)

// encodeOptions are the flags with which produce writes values and keys in a schema's encoding.
type encodeOptions struct {
	registry                  client.Address
	value, key                bool
	subject, version, message string
}

func (o *encodeOptions) addFlags(f *pflag.FlagSet) {
	f.BoolVar(&o.value, "encode", false, "encode each value, which is JSON or a row of CSV, by the registry's schema for TOPIC-value")
	f.BoolVar(&o.key, "encode-key", false, "encode each key by the latest schema for TOPIC-key")
	f.StringVar(&o.subject, "subject", "", "encode values by this subject's schema")
	f.StringVar(&o.version, "schema-version", "", "encode values by this version of the subject (default: the latest)")
	f.StringVar(&o.message, "message", "", "encode values as this Protobuf message (default: the schema's first)")
	o.registry.AddOwnFlag(f)
}

// values reports whether the flags ask for values to be encoded.
func (o *encodeOptions) values() bool { return o.value || o.subject+o.version+o.message != "" }

// encoders are nil for what is published as it is.
type encoders struct{ key, value *encode.Encoder }

func (o *encodeOptions) open(ctx context.Context, c *cli.Cluster, topic string, format *input.Format, warnings io.Writer) (e encoders, _ error) {
	if !o.values() && !o.key {
		return e, nil
	}

	registry, err := o.registry.Open(c)
	if err != nil {
		return e, err
	}
	defer registry.Close()

	warn := func(s string) { _, _ = fmt.Fprintln(warnings, "warning:", s) }
	load := func(subject, version, message string) (*encode.Encoder, error) {
		version = url.PathEscape(cmp.Or(version, "latest"))
		v, err := registry.Get(ctx, client.Path(subject, "/versions/"+version+"?format=serialized"))
		if schema.CodeOf(err) == schema.SubjectNotFound {
			return nil, fmt.Errorf("the registry has no subject %s: add its schema with `thermocline schema register %[1]s FILE`", cli.Shown(subject))
		}
		if err != nil {
			return nil, err
		}

		parsed, err := registry.Parse(ctx, v.Schema)
		if err != nil {
			return nil, err
		}
		to, err := parsed.Encoder(v.ID, message)
		if err != nil {
			return nil, err
		}
		return encode.New(to, format, warn)
	}

	if o.values() {
		e.value, err = load(cmp.Or(o.subject, topic+"-value"), o.version, o.message)
	}
	if o.key && err == nil {
		e.key, err = load(topic+"-key", "", "")
	}
	return e, err
}

// before encodes records on their way to publish. Null keys and values stay null.
func (e encoders) before(publish func(input.Record) error) func(input.Record) error {
	return func(r input.Record) (err error) {
		if e.value != nil && r.Value != nil {
			r.Value, err = e.value.Value(r)
			if err != nil {
				return fmt.Errorf("%v: %w", r.At, err)
			}
		}

		if e.key != nil && r.Key != nil {
			r.Key, err = e.key.Key(r)
			if err != nil {
				return fmt.Errorf("%v: %w", r.At, err)
			}
		}

		return publish(r)
	}
}
