package remote

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"thermocline/tiering/object"
)

// Failure is an answer of the store that is not success.
type Failure struct {
	Status int    // HTTP status; 0 if unknown
	Code   string // S3's error code; empty when there was no body
	Err    error
}

// The codes of a request that was not sent, since there were no keys to sign it with.
const (
	// CodeNoKeys says that none are configured, or that their source refuses.
	CodeNoKeys = "NoKeys"
	// CodeKeysUnavailable says that their source is away.
	CodeKeysUnavailable = "KeysUnavailable"
)

// codeUnresolved is the code of a request that was not sent, since the store's name has no address.
const codeUnresolved = "Unresolved"

// codeConflict is AWS's 409 for a conditional write that has met another write of the key.
const codeConflict = "ConditionalRequestConflict"

// Error implements error.
func (f *Failure) Error() string {
	if f.isUnsent() {
		return f.Err.Error()
	}
	return fmt.Sprintf("%s (HTTP %d): %v", f.Code, f.Status, f.Err)
}

// isUnsent tells that the store has not been asked at all.
func (f *Failure) isUnsent() bool {
	return f.Code == CodeNoKeys || f.Code == CodeKeysUnavailable || f.Code == codeUnresolved
}

// Unwrap returns the library's error.
func (f *Failure) Unwrap() error { return f.Err }

// codes that say more than their status, or come without the usual one.
var codes = map[string]error{
	"NoSuchKey":                   object.ErrNotFound,
	"NotFound":                    object.ErrNotFound,
	"NoSuchUpload":                object.ErrNotFound,
	"NoSuchBucket":                object.ErrNoBucket,
	"InvalidRange":                object.ErrRange,
	"PreconditionFailed":          object.ErrExists,
	"BadDigest":                   object.ErrCorrupt,
	"InvalidDigest":               object.ErrCorrupt,
	"XAmzContentChecksumMismatch": object.ErrCorrupt,
	"XAmzContentSHA256Mismatch":   object.ErrCorrupt,
	"AccessDenied":                object.ErrDenied,
	"InvalidAccessKeyId":          object.ErrDenied,
	"SignatureDoesNotMatch":       object.ErrDenied,
	"XAdminUserNotFound":          object.ErrDenied, // versitygw's, as a 404
	"ExpiredToken":                object.ErrDenied,
	"InvalidToken":                object.ErrDenied,
	"RequestTimeTooSkewed":        object.ErrDenied,
	CodeNoKeys:                    object.ErrDenied,
	CodeKeysUnavailable:           object.ErrUnavailable,
	// Another create of the same key is under way: AWS says to send again.
	codeConflict:           object.ErrUnavailable,
	"OperationAborted":     object.ErrUnavailable,
	"SlowDown":             object.ErrUnavailable,
	"SlowDownRead":         object.ErrUnavailable,
	"SlowDownWrite":        object.ErrUnavailable,
	"RequestTimeout":       object.ErrUnavailable,
	"RequestTimedOut":      object.ErrUnavailable,
	"InternalError":        object.ErrUnavailable,
	"ServiceUnavailable":   object.ErrUnavailable,
	"ServerNotInitialized": object.ErrUnavailable,
	"IncompleteBody":       object.ErrUnavailable,
	"Throttling":           object.ErrUnavailable,
	"NotImplemented":       object.ErrRefused,
	// versitygw also responds so when a deletion has removed the folder that the upload was making.
	"ExistingObjectIsDirectory": object.ErrUnavailable,
}

// kind maps an answer to the sentinel that callers know.
func (f *Failure) kind() error {
	if f.full() {
		return object.ErrFull
	}
	if k := codes[f.Code]; k != nil {
		return k
	}
	switch f.Status {
	case 404:
		return object.ErrNotFound
	case 412:
		return object.ErrExists
	case 416:
		return object.ErrRange
	case 401, 403:
		return object.ErrDenied
	case 407, 408, 425, 429: // Only a proxy sends 407.
		return object.ErrUnavailable
	case 501, 505:
		return object.ErrRefused
	}
	if f.Status >= 400 && f.Status < 500 || f.Status >= 300 && f.Status < 400 {
		return object.ErrRefused
	}
	return object.ErrUnavailable
}

// fullWords are in the codes or messages with which stores refuse an upload for lack of room. The
// statuses differ: MinIO's quota is a 400, Ceph's and Garage's a 403, a full disk mostly a 507.
var fullWords = []string{
	"quotaexceeded", "quotareached", "quotaisreached", "storagefull", "insufficientstorage", "insufficientcapacity",
	"storagecapexceeded", "nospaceleft",
}

func (f *Failure) full() bool {
	if f.Status == http.StatusTooManyRequests || f.isUnsent() { // a quota of requests, or the SDK's of retries
		return false
	}
	said := strings.ToLower(strings.ReplaceAll(f.Error(), " ", ""))
	return f.Status == http.StatusInsufficientStorage || slices.ContainsFunc(fullWords, func(w string) bool { return strings.Contains(said, w) })
}

// hints say what to do about codes that users meet.
var hints = map[string]string{
	"RequestTimeTooSkewed":         "this machine's clock differs from the store's",
	"InvalidAccessKeyId":           "the store does not know the access key",
	"XAdminUserNotFound":           "the store does not know the access key",
	"SignatureDoesNotMatch":        "the secret key is wrong, or a proxy changes the request",
	"PermanentRedirect":            "the bucket is in another region: name it with region=",
	"AuthorizationHeaderMalformed": "the bucket is in another region: name it with region=",
}

// text is an error by its words only: what a library wraps (its own attempt's
// cancelled context, above all) must not be taken for the caller's.
type text string

func (t text) Error() string { return string(t) }

// classify makes an object.Error of whatever an attempt returned. ctx is the
// caller's, attempt the one that the watchdog may have ended.
func classify(ctx, attempt context.Context, op, key string, err error) *object.Error {
	var done *object.Error
	if errors.As(err, &done) {
		return done
	}
	f, answered := errors.AsType[*Failure](err)
	if ctx.Err() != nil {
		cause := context.Cause(ctx)
		if answered && f.isUnsent() { // A bare time-out would blame the store.
			cause = fmt.Errorf("%w: %s", cause, f.Error())
		}
		return object.NewError(op, key, object.ErrUnavailable, cause)
	}
	if answered {
		said := f.Error()
		if h := hints[f.Code]; h != "" {
			said = h + ": " + said
		}
		if f.full() {
			said = "raise its quota, add disks to the store, or delete topics or lower their retention: " + said
		}
		return object.NewError(op, key, f.kind(), text(said))
	}
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		err = fmt.Errorf("the store's certificate is of an authority that is not trusted: name its PEM file in store.ssl.truststore.location, or as ca= in the URL: %w", err)
	}
	if attempt.Err() != nil {
		return object.NewError(op, key, object.ErrUnavailable, text(context.Cause(attempt).Error()))
	}
	return object.NewError(op, key, object.ErrUnavailable, text(err.Error()))
}
