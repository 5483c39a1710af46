package s3

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	"github.com/aws/smithy-go/logging"

	"thermocline/tiering/object/remote"
)

// processWaitShare of a credential_process's time limit is how long its children may keep its output open after it has ended.
// That is 15 s of the SDK's minute.
const processWaitShare = 4

// keysDialTimeout is shared among a name's addresses. With the SDK's 30 s, a silent first address would take
// all of keysTimeout. It outlasts the 5 s that a silent name server costs.
const keysDialTimeout = 6 * time.Second

// keysClient has the SDK ask for keys with a deadline, and trust the store's authorities there too.
func keysClient(store *remote.Connections) []func(*config.LoadOptions) error {
	client := awshttp.NewBuildableClient().WithTimeout(keysTimeout)
	client = client.WithDialerOptions(func(d *net.Dialer) { d.Timeout = keysDialTimeout })

	// Keys are seldom asked for. A connection of HTTP/2 that has died meanwhile would be used again after each time-out.
	client = client.WithTransportOptions(func(t *http.Transport) { t.DisableKeepAlives = true })
	if trust := store.TLSClientConfig; trust != nil {
		client = client.WithTransportOptions(func(t *http.Transport) { t.TLSClientConfig.RootCAs = trust.RootCAs.Clone() })
	}

	// The SDK does not pass its client on to the container's endpoint.
	toContainer := func(o *endpointcreds.Options) { o.HTTPClient = client }
	return []func(*config.LoadOptions) error{
		config.WithHTTPClient(client),
		config.WithEndpointCredentialOptions(toContainer),
		config.WithLogger(logging.Nop{}), // Its lines would break the format of the broker's log.
	}
}

// loadConfig is config.LoadDefaultConfig with a credential_process that ends at its deadline. The SDK's kills
// only the shell then, and waits for as long as a child of that lives.
func loadConfig(ctx context.Context, load []func(*config.LoadOptions) error, options ...func(*processcreds.Options)) (aws.Config, error) {
	var command string // It is known once the configuration is loaded.
	builder := processcreds.NewCommandBuilderFunc(func(ctx context.Context) (*exec.Cmd, error) {
		cmd, err := processcreds.DefaultNewCommandBuilder{Args: []string{command}}.NewCommand(ctx)
		if deadline, bounded := ctx.Deadline(); err == nil && bounded {
			cmd.WaitDelay = max(time.Until(deadline)/processWaitShare, time.Millisecond)
		}
		return cmd, err
	})
	bounded := processcreds.NewProviderCommand(builder, options...)

	// The process may give the keys with which a role is assumed.
	beforeRole := func(o *stscreds.AssumeRoleOptions) {
		if client, ok := o.Client.(*sts.Client); ok {
			o.Client = sts.New(client.Options(), func(o *sts.Options) {
				if isProcess(o.Credentials) {
					o.Credentials = bounded
				}
				o.HTTPSignerV4 = uncachedSigner{}
				o.AuthSchemes = nil // The copied ones hold the former signer.
			})
		}
	}

	cfg, err := config.LoadDefaultConfig(ctx, append(load, config.WithAssumeRoleCredentialOptions(beforeRole))...)
	if err != nil {
		return cfg, err
	}

	command = processCommand(&cfg)
	if isProcess(cfg.Credentials) {
		cfg.Credentials = aws.NewCredentialsCache(bounded)
	}
	return cfg, nil
}

func isProcess(provider aws.CredentialsProvider) bool {
	return aws.IsCredentialsProvider(provider, &processcreds.Provider{})
}

// processCommand returns the credential_process of the last profile in the chain of source_profile.
func processCommand(cfg *aws.Config) string {
	for _, source := range cfg.ConfigSources {
		if profile, ok := source.(config.SharedConfig); ok {
			for profile.Source != nil {
				profile = *profile.Source
			}
			return profile.CredentialProcess
		}
	}
	return ""
}

// processFailure describes a credential_process that has given no keys, or returns nil for another error.
// The SDK's own error quotes the program's output, which may have the secret key.
func processFailure(err error) *remote.Failure {
	var failed *processcreds.ProviderError
	if !errors.As(err, &failed) {
		return nil
	}

	if errors.Is(failed.Err, exec.ErrWaitDelay) {
		return &remote.Failure{Code: remote.CodeKeysUnavailable, Err: errors.New("the credential_process has ended, but a child of it keeps its output open: start that child with >/dev/null")}
	}

	var exit *exec.ExitError
	if errors.As(failed.Err, &exit) && !exit.Exited() {
		return &remote.Failure{Code: remote.CodeKeysUnavailable, Err: fmt.Errorf("the credential_process, which gives the keys for the store, has failed: it passed its deadline or crashed: %w", exit)}
	}
	if exit != nil {
		return &remote.Failure{Code: remote.CodeKeysUnavailable, Err: fmt.Errorf("the credential_process, which gives the keys for the store, has failed: %w", exit)}
	}
	return &remote.Failure{Code: remote.CodeNoKeys, Err: errors.New("the credential_process gives no keys for the store: expected nothing but their JSON as its output; run it to see what it prints")}
}
