package catalog

import (
	"fmt"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"

	"thermocline/cmd/admin/gate"
	"thermocline/metadata"
)

// What tickets and keys are signed for.
const (
	forCatalog   = "catalog"
	forAccessKey = "s3 access key"
	forSecretKey = "s3 secret key"
)

const (
	tokenRoute = "POST " + Path + "/v1/oauth/tokens"
	region     = "us-east-1"

	// The grant types of OAuth that Iceberg's protocol has.
	clientCredentials = "client_credentials"
	tokenExchange     = "urn:ietf:params:oauth:grant-type:token-exchange"
)

// admit takes the catalog's own tokens, a user's name and password as OAuth's client credentials,
// and whatever else the port takes.
func (c *Catalog) admit(r *http.Request) (call, error) {
	in := call{Request: r, Source: c.source()}
	if in.Source == nil {
		return in, errStarting
	}

	if secret := r.PostFormValue("client_secret"); secret != "" {
		r.SetBasicAuth(r.PostFormValue("client_id"), secret)
	}
	// Other credentials count first: Iceberg's Java library sends the password beside a token that has expired.
	if subject := r.PostFormValue("subject_token"); subject != "" && r.Header.Get("Authorization") == "" {
		r.Header.Set("Authorization", "Bearer "+subject)
	}

	var err error
	if token, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok && strings.HasPrefix(token, gate.TicketPrefix) {
		in.caller, _, err = c.gate.AdmitTicket(r, token, forCatalog, in.Secrets)
	} else {
		in.caller, err = c.gate.Admit(r, gate.Look)
	}
	return in, err
}

// issueToken also serves a request without a grant type, as version 0.2.0 did.
func issueToken(c call) (object, error) {
	grant := c.PostFormValue("grant_type")
	if grant != "" && grant != clientCredentials && grant != tokenExchange {
		message := fmt.Sprintf("expected the grant_type %s or %s, found %.100q: send a user's name and password as client_id and client_secret", clientCredentials, tokenExchange, grant)
		return nil, &failure{http.StatusBadRequest, "unsupported_grant_type", message}
	}

	token, ends := c.caller.Renewed().Ticket(c.Secrets[0], forCatalog)
	return object{
		"access_token":      token,
		"token_type":        "bearer",
		"expires_in":        int(time.Until(ends).Seconds()),
		"issued_token_type": "urn:ietf:params:oauth:token-type:access_token",
	}, nil
}

func loadCredentials(c call) (object, error) {
	t, err := c.topic(c.PathValue("table"))
	if err != nil {
		return nil, err
	}
	return object{"storage-credentials": []object{{"prefix": "s3://", "config": c.storeConfig(t)}}}, nil
}

// refreshesWithoutLogin matches the X-Client-Version of Iceberg's Java library 1.7 and 1.8. Given a refresh endpoint,
// these take all keys from there, but do not use the catalog's credential for it. So they could read no file.
var refreshesWithoutLogin = regexp.MustCompile(`^Apache Iceberg 1\.[78]\.`)

// storeConfig leads an engine to this port under the name that it has used, and gives it keys for that.
func (c call) storeConfig(t *metadata.Topic) object {
	endpoint := "http://" + c.Host
	if c.TLS != nil || c.Header.Get("X-Forwarded-Proto") == "https" {
		endpoint = "https://" + c.Host
	}

	access, ends := c.caller.Renewed().Ticket(c.Secrets[0], forAccessKey)
	config := object{
		"s3.endpoint":          endpoint,
		"s3.path-style-access": "true",
		"s3.region":            region,
		"client.region":        region,
		"s3.access-key-id":     access,
		"s3.secret-access-key": gate.Sign(c.Secrets[0], forSecretKey, access),

		// Some engines take keys only with a session token, and others never send it. The access key is the whole
		// ticket already, so the token repeats it and no request needs one.
		"s3.session-token":               access,
		"s3.session-token-expires-at-ms": strconv.FormatInt(ends.Truncate(time.Second).UnixMilli(), 10),
	}

	if !refreshesWithoutLogin.MatchString(c.Header.Get("X-Client-Version")) {
		config["client.refresh-credentials-endpoint"] = endpoint + Path + "/v1/namespaces/" + Namespace + "/tables/" + t.Name + "/credentials"
	}
	return config
}
