package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/endpointcreds"
	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"

	"thermocline/tiering/object/remote"
)

// processWaitDelay is how long the children of a credential_process may keep its output open after it has ended.
const processWaitDelay = time.Second

// keysClient has the SDK ask for keys with a deadline, and trust the store's authorities there too.
func keysClient(store *remote.Connections) []func(*config.LoadOptions) error {
	client := awshttp.NewBuildableClient().WithTimeout(keysTimeout)
	if trust := store.TLSClientConfig; trust != nil {
		client = client.WithTransportOptions(func(t *http.Transport) { t.TLSClientConfig.RootCAs = trust.RootCAs.Clone() })
	}

	// The SDK does not pass its client on to the container's endpoint.
	toContainer := func(o *endpointcreds.Options) { o.HTTPClient = client }
	return []func(*config.LoadOptions) error{config.WithHTTPClient(client), config.WithEndpointCredentialOptions(toContainer)}
}

// boundProcess replaces a credential_process by one that ends at its deadline. The SDK's kills only the
// shell then, and waits for as long as a child of that lives.
func boundProcess(cfg *aws.Config, options ...func(*processcreds.Options)) {
	cache, ok := cfg.Credentials.(*aws.CredentialsCache)
	if !ok || !cache.IsCredentialsProvider(&processcreds.Provider{}) {
		return
	}

	at := slices.IndexFunc(cfg.ConfigSources, func(source any) bool {
		shared, ok := source.(config.SharedConfig)
		return ok && shared.CredentialProcess != ""
	})
	if at < 0 {
		return
	}

	shared, _ := cfg.ConfigSources[at].(config.SharedConfig)
	shell := processcreds.DefaultNewCommandBuilder{Args: []string{shared.CredentialProcess}}
	bounded := processcreds.NewCommandBuilderFunc(func(ctx context.Context) (*exec.Cmd, error) {
		cmd, err := shell.NewCommand(ctx)
		if err == nil {
			cmd.WaitDelay = processWaitDelay
		}
		return cmd, err
	})
	cfg.Credentials = aws.NewCredentialsCache(processcreds.NewProviderCommand(bounded, options...))
}

// processFailure describes a credential_process that has given no keys, or returns nil for another error.
// The SDK's own error quotes the program's output, which may have the secret key.
func processFailure(err error) *remote.Failure {
	var failed *processcreds.ProviderError
	if !errors.As(err, &failed) {
		return nil
	}

	var exit *exec.ExitError
	if errors.As(failed.Err, &exit) {
		return &remote.Failure{Code: remote.CodeKeysUnavailable, Err: fmt.Errorf("the credential_process, which gives the keys for the store, has failed: %w", exit)}
	}
	return &remote.Failure{Code: remote.CodeNoKeys, Err: errors.New("the credential_process gives no keys for the store: expected nothing but their JSON as its output; run it to see what it prints")}
}
