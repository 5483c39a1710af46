package main

import (
	"context"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"

	"thermocline/localstack/conform/clients/go/driver"
)

// mechanism is nil for a login without SASL.
func mechanism(l driver.Login) (sasl.Mechanism, error) {
	switch l.Mechanism {
	case "PLAIN":
		return plain.Mechanism{Username: l.User, Password: l.Secret}, nil
	case "SCRAM-SHA-256":
		return scram.Mechanism(scram.SHA256, l.User, l.Secret)
	case "SCRAM-SHA-512":
		return scram.Mechanism(scram.SHA512, l.User, l.Secret)
	case "OAUTHBEARER":
		return nil, driver.NotApplicable("kafka-go has no OAUTHBEARER")
	}
	return nil, nil
}

func (c *client) LogIn(ctx context.Context, l driver.Login) error {
	login, err := mechanism(l)
	if err != nil {
		return err
	}
	transport := &kafka.Transport{TLS: l.TLS, SASL: login}
	defer transport.CloseIdleConnections()
	w := &kafka.Writer{Addr: kafka.TCP(l.Bootstrap), Topic: l.Topic, Transport: transport, RequiredAcks: kafka.RequireAll, BatchSize: 1}
	defer w.Close()
	return l.Each(ctx, func(ctx context.Context) error { return w.WriteMessages(ctx, kafka.Message{Value: []byte("x")}) })
}
