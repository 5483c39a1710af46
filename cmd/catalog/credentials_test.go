package catalog

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"thermocline/ingest/acl"
	"thermocline/ingest/wire"
)

const annsTable = "/namespaces/topics/tables/ann"

type tokenResponse struct {
	Status    int
	Token     string `json:"access_token"`
	ExpiresIn int    `json:"expires_in"`
	Error     string
}

func (s *site) decode(w *httptest.ResponseRecorder, into any) {
	s.Helper()
	if err := json.Unmarshal(w.Body.Bytes(), into); err != nil {
		s.Fatalf("status %d with %s: %v", w.Code, w.Body, err)
	}
}

func (s *site) requestToken(authorization string, form url.Values) tokenResponse {
	r := httptest.NewRequest(http.MethodPost, "http://broker/iceberg/v1/oauth/tokens", strings.NewReader(form.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("Authorization", authorization)

	w := s.do(r)
	response := tokenResponse{Status: w.Code}
	s.decode(w, &response)
	return response
}

func exchangeOf(token string) url.Values {
	return url.Values{"grant_type": {tokenExchange}, "subject_token": {token}}
}

func (s *site) config(token string) map[string]string {
	var table struct{ Config map[string]string }
	s.decode(s.rest(http.MethodGet, annsTable, token), &table)
	return table.Config
}

func keysOf(config map[string]string) aws.Credentials {
	return aws.Credentials{
		AccessKeyID:     config["s3.access-key-id"],
		SecretAccessKey: config["s3.secret-access-key"],
		SessionToken:    config["s3.session-token"],
	}
}

func (s *site) head(keys aws.Credentials) int {
	return s.do(s.signed(keys, http.MethodHead, s.file("ann"), "", time.Now())).Code
}

func TestWhatDoesNotExistIsNamedAsTheProtocolSays(t *testing.T) {
	s := newSite(t)
	token := s.logIn("ann", "ann")

	for path, want := range map[string]string{
		"/namespaces/topics%1Fann/tables/snapshots": "NoSuchTableException",
		"/namespaces/other/tables/ann/credentials":  "NoSuchTableException",
		"/namespaces/other/tables":                  "NoSuchNamespaceException",
		"/namespaces/other":                         "NoSuchNamespaceException",
		"/namespaces?parent=other":                  "NoSuchNamespaceException",
		"/namespaces?parent=topics":                 "",
		"/namespaces?parent=":                       "",
	} {
		w := s.rest(http.MethodGet, path, token)
		var response struct{ Error struct{ Type string } }
		s.decode(w, &response)

		if response.Error.Type != want || (w.Code == http.StatusNotFound) != (want != "") {
			t.Errorf("%s: expected the error %q, found status %d with %s", path, want, w.Code, w.Body)
		}
	}
}

func TestGrantTypes(t *testing.T) {
	s := newSite(t)
	for grant, want := range map[string]string{"": "", clientCredentials: "", tokenExchange: "", "authorization_code": "unsupported_grant_type"} {
		found := s.requestToken("", url.Values{"grant_type": {grant}, "client_id": {"ann"}, "client_secret": {"ann"}})
		if found.Error != want || (found.Token == "") != (want != "") || (found.Status == http.StatusBadRequest) != (want != "") {
			t.Errorf("%q: expected the error %q, found %+v", grant, want, found)
		}
	}
}

func TestAnExchangeExtendsATokenWhileThePasswordStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		first := s.logIn("ann", "ann")

		token := first
		for round := range 4 {
			<-time.After(11 * time.Hour)
			authorization := []string{"Bearer " + token, ""}[round%2]
			next := s.requestToken(authorization, exchangeOf(token))
			if next.ExpiresIn != 12*60*60 {
				t.Fatalf("exchange %d: expected a token for 12 hours, found %+v", round, next)
			}
			token = next.Token
		}

		if found := s.requestToken("", exchangeOf(first)); found.Status != http.StatusUnauthorized {
			t.Errorf("an expired token: %+v", found)
		}
		if found := s.requestToken("Basic YW5uOmFubg==", exchangeOf(first)); found.Status != http.StatusOK {
			t.Errorf("an expired token beside the password: %+v", found)
		}

		s.users["ann"]++
		if found := s.requestToken("", exchangeOf(token)); found.Status != http.StatusUnauthorized {
			t.Errorf("after a change of the password: %+v", found)
		}
	})
}

func TestAnExchangeExtendsATokenOfAnOpenCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.rules.Locked = false
		s.rules.Authorizer = acl.New(acl.Options{SuperUsers: []string{wire.Anonymous.Name}})
		token := s.logIn("anybody", "anything")

		<-time.After(11 * time.Hour)
		if found := s.requestToken("Bearer "+token, exchangeOf(token)); found.ExpiresIn != 12*60*60 {
			t.Errorf("expected a token for 12 hours, found %+v", found)
		}
	})
}

func TestNothingOutlivesAnOAuthBearerToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		token := s.requestToken("", exchangeOf("ann's token")).Token

		<-time.After(59 * time.Minute)
		last := s.requestToken("Bearer "+token, exchangeOf(token))
		keys := keysOf(s.config(last.Token))
		if last.ExpiresIn != 60 || s.head(keys) != http.StatusOK {
			t.Fatalf("a minute before the end: %+v, and status %d for a file", last, s.head(keys))
		}

		<-time.After(2 * time.Minute)
		if s.rest(http.MethodGet, annsTable, last.Token).Code != http.StatusUnauthorized || s.head(keys) != http.StatusForbidden {
			t.Error("the token or the keys still work after the end")
		}
	})
}

func TestKeysSayWhenTheyEndAndWhereTheNextAre(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		token := s.logIn("ann", "ann")
		config := s.config(token)
		ends, err := strconv.ParseInt(config["s3.session-token-expires-at-ms"], 10, 64)
		if err != nil || config["s3.session-token"] == "" {
			t.Fatalf("expected a session token and its end, found %v", config)
		}

		<-time.After(time.Until(time.UnixMilli(ends)) - time.Second)
		old := keysOf(config)
		withoutToken := aws.Credentials{AccessKeyID: old.AccessKeyID, SecretAccessKey: old.SecretAccessKey}
		if s.head(old) != http.StatusOK || s.head(withoutToken) != http.StatusOK {
			t.Errorf("before the end: status %d with the session token, and %d without", s.head(old), s.head(withoutToken))
		}

		r := httptest.NewRequest(http.MethodGet, config["client.refresh-credentials-endpoint"], nil)
		r.Header.Set("Authorization", "Bearer "+token)
		var refreshed struct {
			Credentials []struct{ Config map[string]string } `json:"storage-credentials"`
		}
		s.decode(s.do(r), &refreshed)

		<-time.After(time.Hour)
		next := keysOf(refreshed.Credentials[0].Config)
		if s.head(old) != http.StatusForbidden || s.head(next) != http.StatusOK {
			t.Errorf("after the end: status %d with the old keys, and %d with the new", s.head(old), s.head(next))
		}
	})
}

func TestOnlyClientsThatLogInThereGetTheRefreshEndpoint(t *testing.T) {
	s := newSite(t)
	for version, want := range map[string]bool{"1.7.2": false, "1.8.1": false, "1.9.0": true, "1.17.0": true} {
		r := httptest.NewRequest(http.MethodGet, "http://broker/iceberg/v1"+annsTable, nil)
		r.SetBasicAuth("ann", "ann")
		r.Header.Set("X-Client-Version", "Apache Iceberg "+version+" (commit 0)")

		w := s.do(r)
		if w.Code != http.StatusOK || strings.Contains(w.Body.String(), "refresh-credentials-endpoint") != want {
			t.Errorf("%s: status %d with %s", version, w.Code, w.Body)
		}
	}
}

func (s *site) presign(keys aws.Credentials, path string, lasts time.Duration) string {
	client := s3.New(s3.Options{
		Region:       region,
		BaseEndpoint: aws.String("http://broker"),
		UsePathStyle: true,
		Credentials:  credentials.StaticCredentialsProvider{Value: keys},
	})
	input := &s3.GetObjectInput{Bucket: aws.String("b"), Key: aws.String(strings.TrimPrefix(path, "/b/"))}

	request, err := s3.NewPresignClient(client).PresignGetObject(s.Context(), input, s3.WithPresignExpires(lasts))
	if err != nil {
		s.Fatal(err)
	}
	return request.URL
}

func TestPresignedURLs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		keys := keysOf(s.config(s.logIn("ann", "ann")))
		get := func(url string) *httptest.ResponseRecorder {
			return s.do(httptest.NewRequest(http.MethodGet, url, nil))
		}
		forAMinute := s.presign(keys, s.file("ann"), time.Minute)
		forADay := s.presign(keys, s.file("ann"), 24*time.Hour)

		<-time.After(time.Hour)
		if w := get(forADay); !bytes.Equal(w.Body.Bytes(), s.data) {
			t.Fatalf("status %d with %.300s", w.Code, w.Body)
		}

		refused := map[string]*httptest.ResponseRecorder{
			"expired":            get(forAMinute),
			"with a changed end": get(strings.Replace(forAMinute, "X-Amz-Expires=60", "X-Amz-Expires=6000", 1)),
			"for over a week":    get(s.presign(keys, s.file("ann"), 8*24*time.Hour)),
			"of another's file":  get(s.presign(keys, s.file("bob"), time.Hour)),
			"for another method": s.do(httptest.NewRequest(http.MethodDelete, forADay, nil)),
		}
		<-time.After(12 * time.Hour)
		refused["whose keys have ended"] = get(forADay)

		for what, w := range refused {
			if w.Code/100 != 4 {
				t.Errorf("a URL %s: status %d", what, w.Code)
			}
		}
	})
}
