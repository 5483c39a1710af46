package main

import (
	"context"
	"log"
	"os"

	"github.com/IBM/sarama"

	"thermocline/localstack/conform/clients/go/driver"
)

func relayConfig(r driver.Relay) (*sarama.Config, error) {
	sarama.Logger = log.New(os.Stderr, "", log.Ltime)

	cfg := sarama.NewConfig()
	secure(cfg, r.Login)
	return cfg, r.Apply(map[string]any{"Producer.Retry.Max": &cfg.Producer.Retry.Max, "Metadata.Retry.Max": &cfg.Metadata.Retry.Max})
}

func produce(_ context.Context, r driver.Relay) error {
	cfg, err := relayConfig(r)
	if err != nil {
		return err
	}
	cfg.Producer.Return.Successes = true

	// Idempotence demands the other two.
	cfg.Producer.Idempotent = true
	cfg.Producer.RequiredAcks = sarama.WaitForAll
	cfg.Net.MaxOpenRequests = 1

	p, err := sarama.NewAsyncProducer([]string{r.Bootstrap}, cfg)
	if err != nil {
		return err
	}

	go func() {
		for {
			select {
			case sent := <-p.Successes():
				r.Sent(sent.Value.(sarama.ByteEncoder), nil)
			case failed := <-p.Errors():
				r.Sent(failed.Msg.Value.(sarama.ByteEncoder), failed.Err)
			}
		}
	}()

	for value := range r.Values() {
		p.Input() <- &sarama.ProducerMessage{Topic: r.Topic, Key: sarama.ByteEncoder(value), Value: sarama.ByteEncoder(value)}
	}
	return nil
}

func consume(ctx context.Context, r driver.Relay) error {
	cfg, err := relayConfig(r)
	if err != nil {
		return err
	}
	group, err := sarama.NewConsumerGroup([]string{r.Bootstrap}, r.Group, cfg)
	if err != nil {
		return err
	}

	for {
		if err := group.Consume(ctx, []string{r.Topic}, reporter{r}); err != nil {
			log.Print("Consume has failed: ", err)
		}
	}
}

// reporter is a sarama.ConsumerGroupHandler.
type reporter struct{ driver.Relay }

func (reporter) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (reporter) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (r reporter) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for got := range claim.Messages() {
		r.Read(got.Partition, got.Offset, got.Value)
		session.MarkMessage(got, "")
	}
	return nil
}
