package main

import (
	"context"
	"log"
	"time"

	"github.com/segmentio/kafka-go"

	"thermocline/localstack/conform/clients/go/driver"
)

func produce(ctx context.Context, r driver.Relay) error {
	login, err := mechanism(r.Login)
	if err != nil {
		return err
	}

	w := &kafka.Writer{
		Addr: kafka.TCP(r.Bootstrap), Topic: r.Topic, Transport: &kafka.Transport{TLS: r.TLS, SASL: login},
		RequiredAcks: kafka.RequireAll, Async: true, ErrorLogger: kafka.LoggerFunc(log.Printf),
	}
	w.Completion = func(sent []kafka.Message, err error) {
		for _, m := range sent {
			r.Sent(m.Value, err)
		}
	}
	if err := r.Apply(map[string]any{"MaxAttempts": &w.MaxAttempts}); err != nil {
		return err
	}

	for value := range r.Values() {
		if err := w.WriteMessages(ctx, kafka.Message{Value: []byte(value)}); err != nil {
			r.Sent([]byte(value), err)
		}
	}
	return nil
}

func consume(ctx context.Context, r driver.Relay) error {
	login, err := mechanism(r.Login)
	if err != nil {
		return err
	}
	if err := r.Apply(nil); err != nil {
		return err
	}

	// Without an interval, each record would wait for a commit of its own.
	reader := kafka.NewReader(kafka.ReaderConfig{
		Brokers: []string{r.Bootstrap}, Topic: r.Topic, GroupID: r.Group, StartOffset: kafka.LastOffset, CommitInterval: time.Second,
		Dialer: &kafka.Dialer{Timeout: kafka.DefaultDialer.Timeout, TLS: r.TLS, SASLMechanism: login}, ErrorLogger: kafka.LoggerFunc(log.Printf),
	})
	for {
		got, err := reader.ReadMessage(ctx)
		if err != nil {
			log.Print("ReadMessage has failed: ", err)
			continue
		}
		r.Read(int32(got.Partition), got.Offset, got.Value)
	}
}
