package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"thermocline/tiering/object/remote"
)

// keysTimeout ends a request to the service that gives the keys. The SDK has no deadline for it,
// and lets all requests to the store wait for the one renewal that is under way.
const keysTimeout = 5 * time.Second

// The services that the SDK may ask for keys.
const (
	serviceSTS       = "STS"
	serviceSSO       = "IAM Identity Center"
	serviceContainer = "the container's credentials endpoint"
	serviceInstance  = "the instance metadata service"
	serviceProcess   = "the credential_process"
)

// keySource is the SDK's source of keys, with errors that name it. It renews keys
// when half of their time is over, so that the service may be away for the other half without any effect.
type keySource struct {
	cache   *aws.CredentialsCache
	service string // empty if the keys come from the environment or a file
	logger  *slog.Logger
	lookups remote.Lookups

	mu      sync.Mutex
	keys    aws.Credentials // the last ones
	renewAt time.Time
}

// withKeySource wraps what the SDK has chosen. Anonymous access stays as it is.
func withKeySource(provider aws.CredentialsProvider, logger *slog.Logger) aws.CredentialsProvider {
	cache, ok := provider.(*aws.CredentialsCache)
	if !ok || cache.IsCredentialsProvider(aws.AnonymousCredentials{}) {
		return provider
	}
	return &keySource{cache: cache, service: serviceOf(cache.ProviderSources()), logger: cmp.Or(logger, slog.New(slog.DiscardHandler))}
}

// LoadKeys serves remote.LoadKeys. Other sources than a process respond at once, or are away like a store.
func (c *client) LoadKeys(ctx context.Context) {
	source, ok := c.api.Options().Credentials.(*keySource)
	if ok && source.runsProcess() {
		_, _ = source.Retrieve(ctx)
	}
}

func (s *keySource) runsProcess() bool { return strings.Contains(s.suspects(), serviceProcess) }

// serviceOf returns the service that is asked last in a chain of sources.
func serviceOf(chain []aws.CredentialSource) string {
	service := ""
	for _, source := range chain {
		switch source {
		case aws.CredentialSourceSTSAssumeRole, aws.CredentialSourceSTSAssumeRoleWebID,
			aws.CredentialSourceEnvVarsSTSWebIDToken, aws.CredentialSourceProfileSTSWebIDToken:
			service = serviceSTS
		case aws.CredentialSourceSSO, aws.CredentialSourceSSOLegacy:
			service = serviceSSO
		case aws.CredentialSourceHTTP:
			service = serviceContainer
		case aws.CredentialSourceIMDS:
			service = serviceInstance
		case aws.CredentialSourceProcess:
			service = serviceProcess
		}
	}
	return service
}

// Retrieve implements aws.CredentialsProvider.
func (s *keySource) Retrieve(ctx context.Context) (aws.Credentials, error) {
	s.mu.Lock()
	keys := s.keys
	valid := keys.HasKeys() && !keys.Expired()
	due := valid && keys.CanExpire && s.renewsEarly() && time.Now().After(s.renewAt)
	if due {
		s.renewAt = halfWayTo(keys.Expires) // the next try, should this one fail
	}
	s.mu.Unlock()

	if !valid {
		return s.ask(ctx)
	}
	if due {
		s.cache.Invalidate()
		go s.renew(context.WithoutCancel(ctx), keys.Expires)
	}
	return keys, nil
}

// renewsEarly leaves out IAM Identity Center, whose keys end with a person's session. It includes the instance:
// if that fails to renew keys at their end, the SDK goes on with them for up to 15 minutes without asking again.
func (s *keySource) renewsEarly() bool { return s.service != "" && s.service != serviceSSO }

// renew asks for keys while the present ones are still valid. It ends by the service's deadline.
func (s *keySource) renew(ctx context.Context, expires time.Time) {
	if _, err := s.ask(ctx); err != nil {
		s.logger.Warn("renewing the store's keys failed: uploads and cold reads stop when they expire; will retry",
			"expire in", max(time.Until(expires), 0).Round(time.Second), "error", err)
	}
}

// ask waits for keys from the SDK, and keeps them.
func (s *keySource) ask(ctx context.Context) (aws.Credentials, error) {
	keys, err := s.cache.Retrieve(s.lookups.Trace(ctx))
	if err == nil && !keys.HasKeys() {
		err = errors.New("expected an access key and a secret in the response, found none")
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		return keys, s.failure(err, s.keys.HasKeys())
	}
	s.keys = keys
	s.renewAt = halfWayTo(keys.Expires)
	return keys, nil
}

func halfWayTo(end time.Time) time.Time {
	return time.Now().Add(time.Until(end) / 2)
}

// failure tells a source that is away, which is waited for like a store that is away, from one that
// will give no keys until somebody changes something.
func (s *keySource) failure(err error, hadKeys bool) *remote.Failure {
	if failure := processFailure(err); failure != nil {
		return failure
	}

	// A file of keys wins over the environment, so the advice below would not help.
	if errors.Is(err, remote.ErrKeys) {
		return &remote.Failure{Code: remote.CodeNoKeys, Err: err}
	}

	// The SDK turns to the instance's role when it finds nothing else, also where there is no such thing.
	if s.service == "" || s.service == serviceInstance && !hadKeys {
		return &remote.Failure{Code: remote.CodeNoKeys, Err: fmt.Errorf("no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY: %w", err)}
	}
	if strings.Contains(err.Error(), "Missing Region") { // The SDK's rules for endpoints have no types for their errors.
		return &remote.Failure{Code: remote.CodeNoKeys, Err: fmt.Errorf("%s cannot be asked for keys without a region: set AWS_REGION: %w", s.service, err)}
	}
	if isRefusal(err) {
		return &remote.Failure{Code: remote.CodeNoKeys, Err: fmt.Errorf("%s gives no keys for the store: %s: %w", s.suspects(), remedyFor(err), err)}
	}

	if errors.As(err, new(*aws.RequestCanceledError)) && s.runsProcess() {
		err = fmt.Errorf("it has not responded in time, or a child of the process keeps its output open: %w", err)
	}
	if unresolved := s.lookups.Failure(); unresolved != nil {
		err = fmt.Errorf("%w: %w", unresolved.Err, err)
	}
	return &remote.Failure{Code: remote.CodeKeysUnavailable, Err: fmt.Errorf("%s, which gives the keys for the store, is not available: %w", s.suspects(), err)}
}

// remedyFor tells a refusal of the keys that ask for a role from one of the role itself.
func remedyFor(refusal error) string {
	said, ok := errors.AsType[smithy.APIError](refusal)
	if ok && (said.ErrorCode() == "SignatureDoesNotMatch" || said.ErrorCode() == "InvalidClientTokenId") {
		return "check the keys that ask for the role, and restart if those in AWS's profile have changed"
	}
	return "check the role and its token"
}

// suspects names the services of a chained role, since an error need not tell at which step the SDK stands.
func (s *keySource) suspects() string {
	for _, source := range s.cache.ProviderSources() {
		if first := serviceOf([]aws.CredentialSource{source}); first != "" && first != s.service {
			return s.service + " or " + first
		}
	}
	return s.service
}

// isRefusal tells whether asking again is useless: the service has said no, or there is no token to show.
func isRefusal(err error) bool {
	if errors.As(err, new(*aws.RequestCanceledError)) {
		return false
	}

	// An empty response of STS is a proxy's or a broken server's. The SDK has no type for it.
	if strings.Contains(err.Error(), "response did not contain credentials") {
		return false
	}

	// The container's client names no operation in its errors.
	var response interface{ HTTPStatusCode() int }
	responded := errors.As(err, &response) || errors.As(err, new(*smithy.DeserializationError))
	if !responded && !errors.As(err, new(*smithy.OperationError)) && !errors.As(err, new(*smithyhttp.RequestSendError)) {
		return true // No request was sent.
	}
	if retry.IsErrorRetryables(retry.DefaultRetryables).IsErrorRetryable(err) == aws.TrueTernary {
		return false
	}

	// STS could not reach the provider of the identity.
	var said smithy.APIError
	if errors.As(err, &said) && (said.ErrorCode() == "IDPCommunicationError" || strings.Contains(said.ErrorMessage(), "retrieve verification key")) {
		return false
	}

	if response == nil {
		return false
	}
	switch response.HTTPStatusCode() {
	case http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden:
		return true
	}
	return false
}
