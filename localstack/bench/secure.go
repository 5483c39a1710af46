package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"thermocline/cmd/certs"
	"thermocline/cmd/config"
)

// secured is the listener that the encrypted loads come by. Topics and the user are made
// through the plain one beside it.
const secured = "SASL_SSL"

// secureRows are those about TLS and SCRAM.
type secureRows struct{ *runner }

// measure finds out what TLS and SCRAM cost: clients speak both, and brokers mutual TLS with each
// other, ours and Kafka's with the same kind of certificate.
func (r secureRows) measure(ctx context.Context) error {
	if !r.wantedAny(rowTLS, rowTLSCPU, rowTLSRate, rowLogin) {
		return nil
	}
	if err := r.plainRate(ctx); err != nil {
		return err
	}

	ours := func() (*target, error) { return r.start(ctx, Ours) }
	return r.peer.beside(ctx, true, ours, func(targets []*target) (err error) {
		for _, t := range targets {
			err = errors.Join(err, r.encrypted(ctx, t))
		}
		return err
	})
}

// start returns a cluster of a column that has the listener secured.
func (r secureRows) start(ctx context.Context, column string) (t *target, err error) {
	dir, err := os.MkdirTemp(r.o.Dir, "certs-")
	if err != nil {
		return nil, err
	}
	d, err := certs.Init(filepath.Join(dir, "certs"), certs.DefaultValidity, "localhost")
	if err != nil {
		return nil, err
	}

	authority := filepath.Join(d.Path, config.AuthorityFile)
	settings := map[string]string{
		"ssl.keystore.type": "PEM", "ssl.keystore.location": filepath.Join(d.BrokerDir("localhost"), config.BrokerFile),
		"ssl.truststore.type": "PEM", "ssl.truststore.location": authority, "sasl.enabled.mechanisms": "SCRAM-SHA-512",
	}
	if column == Ours {
		t, err = r.cluster(ctx, "tls", settings, secured)
	} else {
		settings["inter.broker.listener.name"], settings["ssl.client.auth"] = "SSL", "required"
		settings["listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config"] = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
		t, err = r.kafkaCluster(ctx, "kafka-tls", settings, secured, "SSL")
	}
	if err == nil {
		t.authority = authority
	}
	return t, err
}

// plainRate measures what the encrypted rate is compared with, unless this run has.
func (r secureRows) plainRate(ctx context.Context) error {
	if r.rows[rowProduce] != nil {
		return nil
	}
	t, err := r.settledCluster(ctx, "plain", nil)
	if err != nil {
		return err
	}
	p, err := r.steady(ctx, t, rowProduce)
	if err == nil {
		r.put(Ours, rowProduce, "MB/s", p.MBps(), true)
	}
	return joinClose(err, t)
}

func (r secureRows) encrypted(ctx context.Context, t *target) error {
	client, err := newUser(ctx, t)
	if err != nil {
		return err
	}
	p, err := r.steady(ctx, t, rowTLS, client...)
	if err != nil {
		return err
	}
	r.put(t.column, rowTLS, "MB/s", p.MBps(), true)
	r.put(t.column, rowTLSCPU, "s/GB", p.CPUPerGB(), false)
	if plain := r.rows[rowProduce].Values[t.column]; plain > 0 {
		r.put(t.column, rowTLSRate, "x", p.MBps()/plain, true)
	}
	delays, err := measureOnce(ctx, r.runner, t, rowLogin, nil, func() (delays Delays, _ error) {
		for began := time.Now(); time.Since(began) < r.o.Duration/4; {
			start := time.Now()
			if err := logIn(ctx, client...); err != nil {
				return nil, err
			}
			delays = append(delays, time.Since(start))
		}
		return delays, nil
	})
	if err != nil {
		return err
	}
	r.put(t.column, rowLogin, "ms", ms(delays.At(0.5)), false)
	return nil
}

// newUser makes one, and returns the options of its clients once all brokers know it.
func newUser(ctx context.Context, t *target) ([]kgo.Opt, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	trust, err := certs.Source{Authorities: t.authority}.ClientConfig()
	if err != nil {
		return nil, err
	}
	adm, err := kadm.NewOptClient(kgo.SeedBrokers(t.seeds...))
	if err != nil {
		return nil, err
	}
	defer adm.Close()
	user := scram.Auth{User: "bench", Pass: rand.Text()}
	made, err := adm.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: user.User, Password: user.Pass, Mechanism: kadm.ScramSha512, Iterations: 4096}})
	if err = errors.Join(err, made.Error()); err != nil {
		return nil, fmt.Errorf("making a user: %w", err)
	}
	client := []kgo.Opt{kgo.DialTLSConfig(trust), kgo.SASL(user.AsSha512Mechanism())}
	for _, seed := range t.further.BootstrapOf(secured) {
		for err = kerr.SaslAuthenticationFailed; errors.Is(err, kerr.SaslAuthenticationFailed); { // brokers pace the tries
			err = logIn(ctx, append(client, kgo.SeedBrokers(seed))...)
		}
		if err != nil {
			return nil, fmt.Errorf("logging in at %s: %w", seed, err)
		}
	}
	return append(client, kgo.SeedBrokers(t.further.BootstrapOf(secured)...)), nil
}

// logIn connects, and waits for a first answer.
func logIn(ctx context.Context, client ...kgo.Opt) error {
	cl, err := kgo.NewClient(client...)
	if err != nil {
		return err
	}
	defer cl.Close()
	return cl.Ping(ctx)
}
