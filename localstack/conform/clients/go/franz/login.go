package main

import (
	"context"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"thermocline/localstack/conform/clients/go/driver"
)

func loginOptions(l driver.Login) []kgo.Opt {
	opts := []kgo.Opt{kgo.SeedBrokers(l.Bootstrap), kgo.DefaultProduceTopic(l.Topic), kgo.DialTLSConfig(l.TLS)}
	salted := scram.Auth{User: l.User, Pass: l.Secret}
	for _, m := range []sasl.Mechanism{
		salted.AsSha256Mechanism(), salted.AsSha512Mechanism(), plain.Auth{User: l.User, Pass: l.Secret}.AsMechanism(), oauth.Auth{Token: l.Secret}.AsMechanism(),
	} {
		if m.Name() == l.Mechanism {
			opts = append(opts, kgo.SASL(m))
		}
	}
	return opts
}

func (c *client) LogIn(ctx context.Context, l driver.Login) error {
	cl, err := kgo.NewClient(loginOptions(l)...)
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := cl.Ping(ctx); err != nil {
		return err
	}
	return l.Each(ctx, func(ctx context.Context) error { return cl.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr() })
}
