package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"

	"thermocline/localstack/conform/clients/go/driver"
)

func (c *client) LogIn(ctx context.Context, l driver.Login) error {
	switch {
	case l.Mechanism == "OAUTHBEARER":
		return driver.NotApplicable("kcat cannot be given a token")
	case l.Records > 1:
		return driver.NotApplicable("kcat ends when its only connection does, and logs in again only with librdkafka 2.2 or later")
	}
	args := append(loginArgs(l), "-P", "-t", l.Topic)
	return l.Each(ctx, func(ctx context.Context) error {
		cmd := exec.CommandContext(ctx, "kcat", args...)
		cmd.Stdin = strings.NewReader("x\n")
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

func loginArgs(l driver.Login) []string {
	args := []string{"-b", l.Bootstrap}
	for name, value := range map[string]string{
		"security.protocol": l.Protocol, "ssl.ca.location": l.CA, "ssl.certificate.location": l.Pair, "ssl.key.location": l.Pair,
		"sasl.mechanism": l.Mechanism, "sasl.username": l.User, "sasl.password": l.Secret,
	} {
		if value != "" {
			args = append(args, "-X", name+"="+value)
		}
	}
	return args
}
