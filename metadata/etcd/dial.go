package etcd

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// errLogin marks a login that would fail in the same way at the next attempt.
var errLogin = errors.New("cannot log in")

// dial makes the client of one endpoint, which ends with life. It waits for etcd only to log a user in.
func dial(life context.Context, c Config, endpoint string) (*clientv3.Client, error) {
	client, err := clientv3.New(clientv3.Config{
		Context:              life,
		Endpoints:            []string{endpoint},
		TLS:                  c.TLS,
		Username:             c.Username,
		Password:             c.Password,
		DialTimeout:          defaultDialTimeout,
		DialKeepAliveTime:    keepAliveTime,
		DialKeepAliveTimeout: keepAliveTimeout,
		// Left alone, gRPC would wait up to two minutes before it dials again
		// after a long outage.
		DialOptions: []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: redialMin, Multiplier: 1.6, Jitter: 0.2, MaxDelay: redialMax},
			MinConnectTimeout: defaultDialTimeout,
		}), grpc.WithChainUnaryInterceptor(nameFailedLookup)},
		// Every error is returned; the client's own log adds nothing.
		Logger: zap.NewNop(),
	})

	switch {
	case err == nil:
		return client, nil
	case c.Username == "":
		return nil, fmt.Errorf("endpoint %s: %w", endpoint, err)
	case !temporary(err):
		return nil, fmt.Errorf("user %s %w at %s: %w: check etcd.username and etcd.password.file", c.Username, errLogin, endpoint, err)
	}

	if err := checkTLS(life, c.TLS, endpoint); err != nil {
		return nil, fmt.Errorf("user %s %w at %s: %w: check the scheme in etcd.endpoints, and etcd.ssl.truststore.location", c.Username, errLogin, endpoint, err)
	}
	return nil, fmt.Errorf("logging in at %s: %w", endpoint, err)
}

// nameFailedLookup keeps the reason of a call that has waited in vain for etcd's address.
// gRPC has it only as text, and etcd's client would replace that with the context's error.
func nameFailedLookup(ctx context.Context, method string, request, response any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	err := invoke(ctx, method, request, response, conn, options...)
	if status.Code(err) != codes.DeadlineExceeded {
		return err
	}

	if _, cause, found := strings.Cut(err.Error(), "dial tcp: lookup "); found {
		return fmt.Errorf("%w: the name server (DNS) has given no address for %s", context.DeadlineExceeded, strings.TrimSuffix(cause, `"`))
	}
	return err
}

// temporary tells the errors of an etcd that is away, busy or electing.
func temporary(err error) bool {
	code := status.Code(err)
	var known rpctypes.EtcdError
	if errors.As(err, &known) {
		code = known.Code()
	}
	return code == codes.Unavailable || code == codes.DeadlineExceeded || code == codes.ResourceExhausted || code == codes.Canceled ||
		errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// checkTLS returns why the server at an https:// endpoint is not accepted, which the library reports
// as a timeout. It returns nil for one that is accepted, or away.
func checkTLS(ctx context.Context, config *tls.Config, endpoint string) error {
	addr, secure := strings.CutPrefix(endpoint, "https://")
	if !secure {
		return nil
	}

	d := tls.Dialer{NetDialer: &net.Dialer{Timeout: defaultDialTimeout}, Config: config}
	conn, err := d.DialContext(ctx, "tcp", strings.TrimSuffix(addr, "/"))
	if err == nil {
		_ = conn.Close() // nothing was sent
	}

	if errors.As(err, new(*tls.CertificateVerificationError)) || errors.As(err, new(tls.RecordHeaderError)) {
		return err
	}
	return nil
}
