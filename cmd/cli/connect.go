package cli

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli/internal/kerberos"
)

// dialTimeout is how long a tool waits for the first broker to answer before
// it says which addresses it tried.
const dialTimeout = 10 * time.Second

// ClientID is the client id of the commands' requests.
const ClientID = "thermocline-cli"

// Cluster is how the tools find a cluster: any Kafka-protocol one.
type Cluster struct {
	Bootstrap string
	Security  Security
}

// AddFlag gives cmd, and the commands below it, --bootstrap-server and the flags of Security.
func (c *Cluster) AddFlag(cmd *cobra.Command) {
	def := "127.0.0.1:9092"
	if v := os.Getenv("THERMOCLINE_BOOTSTRAP_SERVER"); v != "" {
		def = v
	}
	cmd.PersistentFlags().StringVarP(&c.Bootstrap, "bootstrap-server", "b", def,
		"brokers to connect to first, host:port,… (or $THERMOCLINE_BOOTSTRAP_SERVER)")
	c.Security.AddFlags(cmd.PersistentFlags(), "")
}

// seeds are the brokers to connect to first.
func (c *Cluster) seeds() []string {
	seeds := strings.Split(c.Bootstrap, ",")
	for i, s := range seeds {
		if s = strings.TrimSpace(s); !strings.Contains(s, ":") {
			s += ":9092"
		}
		seeds[i] = s
	}
	return seeds
}

// Open makes a client without asking whether a broker answers.
func (c *Cluster) Open(opts ...kgo.Opt) (*kgo.Client, error) {
	secure, err := c.Security.KafkaOptions()
	if err != nil {
		return nil, err
	}
	opts = slices.Concat([]kgo.Opt{
		kgo.SeedBrokers(c.seeds()...), kgo.ClientID(ClientID), kgo.RetryTimeout(30 * time.Second),
		// By this name, brokers keep a batch from overtaking an earlier one after an outage.
		kgo.SoftwareNameAndVersion("kgo-thermocline", "1"),
		// A broker that stops is no reason to give up, nor to wait for the 5 s that
		// the library leaves between two looks at who leads.
		kgo.AlwaysRetryEOF(), kgo.MetadataMinAge(250 * time.Millisecond),
	}, secure, opts)
	return kgo.NewClient(opts...)
}

// Client connects and proves that a broker answers.
func (c *Cluster) Client(ctx context.Context, opts ...kgo.Opt) (*kgo.Client, error) {
	cl, err := c.Open(opts...)
	if err != nil {
		return nil, err
	}
	if err := c.ping(ctx, cl, c.patience()); err != nil {
		cl.Close()
		return nil, err
	}
	return cl, nil
}

// ping gives each seed its time. The library asks them in order, so a silent one would use up that of all.
func (c *Cluster) ping(ctx context.Context, cl *kgo.Client, each time.Duration) error {
	ask := func() error {
		bounded, cancel := context.WithTimeout(ctx, each)
		defer cancel()
		return cl.Ping(bounded)
	}

	seeds := c.seeds()
	if len(seeds) == 1 {
		return c.unreachable(seeds[0], ask())
	}

	var failure error
	var failedAt string
	for _, seed := range seeds {
		if err := cl.UpdateSeedBrokers(seed); err != nil {
			return err
		}

		err := ask()
		if err == nil {
			return cl.UpdateSeedBrokers(seeds...)
		}
		if failure == nil || gravity(err) > gravity(failure) {
			failure, failedAt = err, seed
		}
	}
	return c.unreachable(failedAt, failure)
}

// gravity ranks the failures of seeds. A broker's refusal tells more than a closed connection, and that more than silence.
func gravity(err error) int {
	var op *net.OpError
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded), errors.As(err, &op) && op.Op == "dial":
		return 0
	case errors.As(err, new(*kerr.Error)):
		return 2
	}
	return 1
}

func (c *Cluster) usesKerberos() bool {
	login, err := c.Security.resolve()
	return err == nil && login.usesKerberos()
}

// patience is how long the first connection may take. A KDC that is silent must not pass for a broker that is.
func (c *Cluster) patience() time.Duration {
	if c.usesKerberos() {
		return dialTimeout + kerberos.Patience
	}
	return dialTimeout
}

// unreachable says what to do about a first connection, if it has failed.
func (c *Cluster) unreachable(at string, err error) error {
	flag := "--" + c.Security.prefix
	var op *net.OpError
	switch {
	case err == nil, errors.As(err, new(kerberos.Error)):
		return err
	case errors.Is(err, kerr.SaslAuthenticationFailed) && c.usesKerberos():
		return Refused(err, fmt.Sprintf("%s refuses the Kerberos ticket, and its log says why: "+
			"compare its clock with this machine's, its principal with sasl.kerberos.service.name, and its keytab with the KDC's key", at))
	case errors.Is(err, kerr.UnsupportedSaslMechanism) && c.usesKerberos():
		return Refused(err, fmt.Sprintf("%s does not accept GSSAPI: name a listener of Apache Kafka that does, or log in with %suser. Thermocline has no Kerberos", at, flag))
	case errors.Is(err, kerr.SaslAuthenticationFailed):
		return fmt.Errorf("%s refuses the login: %w", at, Refused(err, strings.TrimPrefix(err.Error(), kerr.SaslAuthenticationFailed.Error()+": ")))
	case errors.Is(err, kerr.UnsupportedSaslMechanism):
		return Refused(err, fmt.Sprintf("%s does not accept this SASL mechanism: compare %ssasl-mechanism with its sasl.enabled.mechanisms", at, flag))
	case errors.Is(err, kerr.IllegalSaslState):
		return Refused(err, fmt.Sprintf("%s does not use SASL: leave the user out, or name a SASL listener", at))
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return fmt.Errorf("the certificate of %s is not trusted (name its authority with %stls-ca, and the broker as its certificate does): %w", at, flag, err)
	case errors.As(err, &op) && op.Op == "remote error":
		return fmt.Errorf("%s refuses this client's certificate, or wants one (%stls-cert): %w", at, flag, err)
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.As(err, new(*kgo.ErrFirstReadEOF)):
		return fmt.Errorf("%s closes the connection: TLS (%stls-ca) and login (%[2]suser), or %[2]scommand-config, must be as its listener has them: %w", at, flag, err)
	}
	if flag = strings.TrimRight(flag, "-"); flag == "" { // a second cluster is named by the prefix of its flags
		flag = "-b"
	}
	return fmt.Errorf("no broker responds at %s within %v (is the cluster running? name it with %s host:port): %w", strings.Join(c.seeds(), ", "), c.patience(), flag, err)
}

// Run makes a command of what needs an administrative connection.
func (c *Cluster) Run(do func(*cobra.Command, *kadm.Client, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		adm, err := c.Admin(cmd.Context())
		if err != nil {
			return err
		}
		defer adm.Close()
		return do(cmd, adm, args)
	}
}

// Admin is Client, for administrative requests.
func (c *Cluster) Admin(ctx context.Context) (*kadm.Client, error) {
	cl, err := c.Client(ctx)
	if err != nil {
		return nil, err
	}
	return kadm.NewClient(cl), nil
}
