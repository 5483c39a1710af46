package main

import (
	"context"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl/plain"
	"github.com/segmentio/kafka-go/sasl/scram"

	"thermocline/localstack/conform/clients/go/driver"
)

func (c *client) LogIn(ctx context.Context, l driver.Login) (err error) {
	transport := &kafka.Transport{TLS: l.TLS}
	defer transport.CloseIdleConnections()
	switch l.Mechanism {
	case "PLAIN":
		transport.SASL = plain.Mechanism{Username: l.User, Password: l.Secret}
	case "SCRAM-SHA-256":
		transport.SASL, err = scram.Mechanism(scram.SHA256, l.User, l.Secret)
	case "SCRAM-SHA-512":
		transport.SASL, err = scram.Mechanism(scram.SHA512, l.User, l.Secret)
	case "OAUTHBEARER":
		err = driver.NotApplicable("kafka-go has no OAUTHBEARER")
	}
	if err != nil {
		return err
	}
	w := &kafka.Writer{Addr: kafka.TCP(l.Bootstrap), Topic: l.Topic, Transport: transport, RequiredAcks: kafka.RequireAll, BatchSize: 1}
	defer w.Close()
	return l.Each(ctx, func(ctx context.Context) error { return w.WriteMessages(ctx, kafka.Message{Value: []byte("x")}) })
}
