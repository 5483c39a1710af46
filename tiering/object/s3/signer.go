package s3

import (
	"context"
	"net/http"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// uncachedSigner derives the signing key for each request, which takes four small HMACs. The SDK's signer keeps
// that key for a day by the access key alone, so it would go on with a secret that has been replaced.
type uncachedSigner []func(*v4.SignerOptions)

// SignHTTP implements s3.HTTPSignerV4 and sts.HTTPSignerV4.
func (s uncachedSigner) SignHTTP(ctx context.Context, keys aws.Credentials, r *http.Request,
	payloadHash, service, region string, at time.Time, options ...func(*v4.SignerOptions),
) error {
	return v4.NewSigner(s...).SignHTTP(ctx, keys, r, payloadHash, service, region, at, options...)
}

// escapeOnce is for S3. AWS's other services escape a path twice in a signature.
func escapeOnce(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }
