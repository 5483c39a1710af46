package main

import (
	"context"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"

	"thermocline/localstack/conform/clients/go/driver"
)

func secure(cfg *sarama.Config, l driver.Login) {
	cfg.Net.TLS.Enable, cfg.Net.TLS.Config = l.TLS != nil, l.TLS
	s := &cfg.Net.SASL
	s.Enable, s.Mechanism, s.User, s.Password, s.TokenProvider = l.Mechanism != "", sarama.SASLMechanism(l.Mechanism), l.User, l.Secret, token(l.Secret)
	s.SCRAMClientGeneratorFunc = func() sarama.SCRAMClient {
		if s.Mechanism == sarama.SASLTypeSCRAMSHA256 {
			return &scramClient{hash: scram.SHA256}
		}
		return &scramClient{hash: scram.SHA512}
	}
}

func (c *client) LogIn(ctx context.Context, l driver.Login) error {
	cfg := config()
	cfg.Producer.Return.Successes, cfg.Producer.RequiredAcks, cfg.Metadata.Retry.Max = true, sarama.WaitForAll, 2
	secure(cfg, l)
	if l.Mechanism == "PLAIN" && l.TLS == nil { // the only client left that speaks SaslHandshake v0
		cfg.Net.SASL.Version, cfg.ApiVersionsRequest, cfg.Version = sarama.SASLHandshakeV0, false, sarama.V2_1_0_0
	}
	p, err := sarama.NewSyncProducer([]string{l.Bootstrap}, cfg)
	if err != nil {
		return err
	}
	defer p.Close()
	return l.Each(ctx, func(context.Context) error {
		_, _, err := p.SendMessage(&sarama.ProducerMessage{Topic: l.Topic, Value: sarama.StringEncoder("x")})
		return err
	})
}

type token string

func (t token) Token() (*sarama.AccessToken, error) {
	return &sarama.AccessToken{Token: string(t)}, nil
}

// scramClient is what sarama leaves to its users.
type scramClient struct {
	hash scram.HashGeneratorFcn
	*scram.ClientConversation
}

func (s *scramClient) Begin(user, password, actAs string) error {
	c, err := s.hash.NewClient(user, password, actAs)
	if err == nil {
		s.ClientConversation = c.NewConversation()
	}
	return err
}
