package remote

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"

	"thermocline/tiering/object"
)

const (
	expiryRemedy = "remove the rule or limit it to another prefix, and let the topics' retention.ms delete records"
	// markerKey is the object that every cluster has (format.MarkerKey).
	markerKey = "cluster.json"
)

// expiry has the lifecycle rules that x-amz-expiration headers have named since the last inspection,
// for a cluster's objects and for those of a self-check. Stores send that header whatever the policy.
type expiry struct{ cluster, check atomic.Pointer[string] }

func (e *expiry) note(r *http.Request, resp *http.Response) {
	_, rule, named := strings.Cut(resp.Header.Get("X-Amz-Expiration"), "rule-id=")
	if !named || resp.StatusCode/100 != 2 || r.Method == http.MethodDelete || r.URL.Query().Has("versionId") {
		return
	}

	rule = strings.Trim(rule, `"`)
	if strings.Contains(r.URL.Path, object.SelfCheckPrefix) {
		e.check.Store(&rule)
	} else {
		e.cluster.Store(&rule)
	}
}

// expiryNotices finds a rule that deletes objects without reading the bucket's configuration.
func (s *Store) expiryNotices(ctx context.Context) ([]object.Notice, error) {
	if s.http == nil {
		return nil, nil
	}

	// An idle cluster may have sent no request since the last inspection.
	if _, err := s.Head(ctx, markerKey); errors.Is(err, object.ErrUnavailable) {
		return nil, err
	}

	cluster := s.http.expiry.cluster.Swap(nil)
	check := s.http.expiry.check.Swap(nil)
	switch {
	case cluster != nil:
		return []object.Notice{{Severity: object.Danger, Remedy: expiryRemedy,
			Found: fmt.Sprintf("the bucket's lifecycle rule %q deletes this cluster's objects, so RECORDS WILL BE LOST", *cluster)}}, nil
	case check != nil:
		return []object.Notice{{Severity: object.Warning, Remedy: expiryRemedy,
			Found: fmt.Sprintf("the bucket's lifecycle rule %q deletes the objects of this check. Unless it is limited to those, RECORDS WILL BE LOST", *check)}}, nil
	}
	return nil, nil
}
