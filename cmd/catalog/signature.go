package catalog

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	algorithm = "AWS4-HMAC-SHA256"
	// maxSkew is S3's bound on the age of a request, and so on how long an overheard one can be repeated.
	maxSkew = 15 * time.Minute
	// maxPresignedSeconds is S3's bound on the life of a presigned URL. One also ends with its keys.
	maxPresignedSeconds = 7 * 24 * 60 * 60
)

func signed(r *http.Request) bool {
	return strings.HasPrefix(r.Header.Get("Authorization"), algorithm+" ") || presigned(r)
}

func presigned(r *http.Request) bool { return r.URL.Query().Get("X-Amz-Algorithm") == algorithm }

// signature is AWS's Signature Version 4, from a request's headers or from the query of a presigned URL.
// The SDK only makes them, and chooses the headers by itself.
type signature struct {
	accessKey, scope, headers, value string
	date, payloadHash                string
}

func signatureOf(r *http.Request) (s signature) {
	if presigned(r) {
		query := r.URL.Query()
		s.accessKey, s.scope, _ = strings.Cut(query.Get("X-Amz-Credential"), "/")
		s.headers = query.Get("X-Amz-SignedHeaders")
		s.value = query.Get("X-Amz-Signature")
		s.date = query.Get("X-Amz-Date")
		s.payloadHash = "UNSIGNED-PAYLOAD"
		return s
	}

	for part := range strings.SplitSeq(strings.TrimPrefix(r.Header.Get("Authorization"), algorithm), ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(part), "=")
		switch name {
		case "Credential":
			s.accessKey, s.scope, _ = strings.Cut(value, "/")
		case "SignedHeaders":
			s.headers = value
		case "Signature":
			s.value = value
		}
	}
	s.date = r.Header.Get("X-Amz-Date")
	s.payloadHash = r.Header.Get("X-Amz-Content-Sha256")
	return s
}

// verify checks a request whose body is never read.
func (s signature) verify(r *http.Request, secretKey string) error {
	if err := s.checkAge(r); err != nil {
		return err
	}

	names := slices.Compact(slices.Sorted(strings.SplitSeq(strings.ToLower(s.headers), ";")))
	hash := sha256.Sum256([]byte(s.canonicalRequest(r, names)))
	text := strings.Join([]string{algorithm, s.date, s.scope, hex.EncodeToString(hash[:])}, "\n")

	key := []byte("AWS4" + secretKey)
	for _, part := range append(strings.SplitN(s.scope, "/", 4), text) {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(part))
		key = mac.Sum(nil)
	}

	if !slices.Contains(names, "host") || !hmac.Equal([]byte(hex.EncodeToString(key)), []byte(s.value)) {
		return &failure{http.StatusForbidden, "SignatureDoesNotMatch", "the signature is wrong: use the credentials that the catalog sends with the table, and have a proxy pass the Host header on"}
	}
	return nil
}

func (s signature) checkAge(r *http.Request) error {
	at, err := time.Parse("20060102T150405Z", s.date)
	age := time.Since(at)
	if err != nil || age < -maxSkew || age > maxSkew && !presigned(r) {
		message := fmt.Sprintf("expected X-Amz-Date within %v of %s, found %.20q: set the clocks", maxSkew, time.Now().UTC().Format(time.RFC3339), s.date)
		return &failure{http.StatusForbidden, "RequestTimeTooSkewed", message}
	}
	if !presigned(r) {
		return nil
	}

	expires := r.URL.Query().Get("X-Amz-Expires")
	seconds, err := strconv.Atoi(expires)
	if err != nil || seconds < 1 || seconds > maxPresignedSeconds {
		message := fmt.Sprintf("expected X-Amz-Expires from 1 to %d seconds, found %.20q: sign the URL again", maxPresignedSeconds, expires)
		return &failure{http.StatusBadRequest, "AuthorizationQueryParametersError", message}
	}

	ends := at.Add(time.Duration(seconds) * time.Second)
	if time.Now().After(ends) {
		return &failure{http.StatusForbidden, "AccessDenied", fmt.Sprintf("this URL expired at %s: sign a new one", ends.Format(time.RFC3339))}
	}
	return nil
}

// canonicalRequest is the form of a request that its sender has hashed, with the headers of these names.
func (s signature) canonicalRequest(r *http.Request, names []string) string {
	query := r.URL.Query()
	query.Del("X-Amz-Signature")
	lines := []string{r.Method, r.URL.EscapedPath(), strings.ReplaceAll(query.Encode(), "+", "%20")}

	for _, name := range names {
		value := strings.Join(r.Header.Values(name), ",")
		if name == "host" {
			value = r.Host
		}
		lines = append(lines, name+":"+strings.Join(strings.Fields(value), " "))
	}
	return strings.Join(append(lines, "", s.headers, s.payloadHash), "\n")
}
