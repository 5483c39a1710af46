package catalog

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/admin/gate"
	"thermocline/ingest/acl"
	"thermocline/ingest/upkeep/tables"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/tiering/iceberg"
	stored "thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// users have their names as passwords, and their stamps here.
type users map[string]int64

func (u users) Stamp(user string) int64 { return u[user] }

func (u users) Password(_ context.Context, _, user, password string) (wire.Principal, error) {
	if u[user] == 0 || password != user {
		return wire.Principal{}, errors.New("wrong")
	}
	return wire.User(user), nil
}

// Token takes "ann's token", which is good for an hour.
func (users) Token(_ context.Context, _, token string) (wire.Principal, time.Time, error) {
	if token != "ann's token" {
		return wire.Principal{}, time.Time{}, errors.New("wrong")
	}
	return wire.User("ann"), time.Now().Add(time.Hour), nil
}

type topics []*metadata.Topic

func (all topics) Topics() []*metadata.Topic { return all }

func (all topics) Topic(name string) *metadata.Topic {
	for _, t := range all {
		if t.Name == name {
			return t
		}
	}
	return nil
}

// site has the tables of ann and bob, who may each read their own.
type site struct {
	*testing.T
	catalog *Catalog
	source  *Source
	rules   *gate.Rules
	users   users
	data    []byte
}

func mayRead(user string) acl.Rule {
	return acl.Rule{Resource: acl.Topic(user), Pattern: acl.Literal, Principal: "User:" + user, Host: acl.Wildcard, Operation: acl.Read, Permission: kmsg.ACLPermissionTypeAllow}
}

func newSite(t *testing.T) *site {
	s := &site{T: t, users: users{"ann": 1, "bob": 1}, data: make([]byte, 2*pieceBytes+5)}
	_, _ = rand.NewChaCha8([32]byte{}).Read(s.data)
	s.rules = &gate.Rules{Locked: true, Logins: s.users, Authorizer: acl.New(acl.Options{}), Certified: func(*tls.ConnectionState) (string, bool) { return "", false }}
	s.source = &Source{Bucket: tables.Bucket{Store: memory.New(memory.Options{}), Cluster: "c", URL: "s3://b/p"}, Secrets: [][]byte{[]byte("secret")}}
	var all topics
	for _, name := range []string{"ann", "bob"} {
		topic, table := &metadata.Topic{Name: name, ID: metadata.TopicID{name[0]}, Config: map[string]string{tables.Setting: "bytes"}}, iceberg.NewTable(name)
		table.Version, table.Properties["thermocline.offsets"] = 1, "{}"
		table.AddSnapshot(iceberg.Append, "list", nil)
		file, err := table.Encode()
		for key, body := range map[string][]byte{"metadata/v1.metadata.json": file, "data/1-x.parquet": s.data} {
			err = errors.Join(err, s.source.Store.Put(t.Context(), s.source.Prefix(topic)+key, bytes.NewReader(body), stored.PutOptions{CRC32C: stored.CRC32C(body)}))
		}
		if all = append(all, topic); err != nil {
			t.Fatal(err)
		}
		s.rules.Authorizer.Add(mayRead(name))
	}
	s.source.Topics, s.catalog = all, New(gate.New(func() *gate.Rules { return s.rules }), func() *Source { return s.source })
	return s
}

func (s *site) do(r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	if !Wants(r) {
		s.Fatalf("%s is not for the catalog", r.URL)
	}
	s.catalog.ServeHTTP(w, r)
	return w
}

func (s *site) rest(method, path, token string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, "http://broker/iceberg/v1"+path, nil)
	r.Header.Set("Authorization", "Bearer "+token)
	return s.do(r)
}

func (s *site) logIn(user, password string) string {
	r := httptest.NewRequest(http.MethodPost, "http://broker/iceberg/v1/oauth/tokens", strings.NewReader(url.Values{"client_id": {user}, "client_secret": {password}}.Encode()))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	var response struct {
		Token string `json:"access_token"`
	}
	if err := json.Unmarshal(s.do(r).Body.Bytes(), &response); err != nil {
		s.Fatal(err)
	}
	return response.Token
}

func (s *site) keys(user, token string) aws.Credentials {
	var table struct{ Config map[string]string }
	if w := s.rest(http.MethodGet, "/namespaces/topics/tables/"+user, token); json.Unmarshal(w.Body.Bytes(), &table) != nil || table.Config["s3.endpoint"] != "http://broker" {
		s.Fatalf("loading the table: %d %s", w.Code, w.Body)
	}
	return aws.Credentials{AccessKeyID: table.Config["s3.access-key-id"], SecretAccessKey: table.Config["s3.secret-access-key"]}
}

func (s *site) file(user string) string {
	return "/b/p/" + s.source.Prefix(s.source.Topics.Topic(user)) + "data/1-x.parquet"
}

func (s *site) signed(keys aws.Credentials, method, path, bytes string, at time.Time) *http.Request {
	r := httptest.NewRequest(method, "http://broker"+path, nil)
	r.Header.Set("Range", bytes)
	r.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD")
	if err := v4.NewSigner().SignHTTP(s.Context(), keys, r, "UNSIGNED-PAYLOAD", "s3", region, at, func(o *v4.SignerOptions) { o.DisableURIPathEscaping = true }); err != nil {
		s.Fatal(err)
	}
	return r
}

func TestRanges(t *testing.T) {
	s := newSite(t)
	keys, size := s.keys("ann", s.logIn("ann", "ann")), len(s.data)
	for header, want := range map[string][]byte{
		"": s.data, "bytes=0-0": s.data[:1], "bytes=3-": s.data[3:], "bytes=-8": s.data[size-8:], "bytes=7-99999999999999999999": s.data[7:], "bytes=0-1,5-6": s.data,
	} {
		w := s.do(s.signed(keys, http.MethodGet, s.file("ann")+"?x-id=GetObject", header, time.Now()))
		if body, _ := io.ReadAll(w.Body); !bytes.Equal(body, want) || (w.Code == http.StatusOK) != (len(want) == size) {
			t.Errorf("%q: status %d with %d bytes, expected %d", header, w.Code, len(body), len(want))
		}
	}
	if w := s.do(s.signed(keys, http.MethodGet, s.file("ann"), "bytes=99999999-", time.Now())); w.Code != http.StatusRequestedRangeNotSatisfiable {
		t.Errorf("beyond the end: %d", w.Code)
	}
}

func TestNotOneByteWithoutTheRightToRead(t *testing.T) {
	s := newSite(t)
	token := s.logIn("ann", "ann")
	keys, own, others, now := s.keys("ann", token), s.file("ann"), s.file("bob"), time.Now()
	moved := s.signed(keys, http.MethodGet, own, "bytes=0-1", now)
	moved.Header.Set("Range", "bytes=0-9")
	bobs := s.keys("bob", s.logIn("bob", "bob"))
	bobsContent, _, _ := strings.Cut(bobs.AccessKeyID, ".")
	_, annsMAC, _ := strings.Cut(keys.AccessKeyID, ".")
	get := func(keys aws.Credentials, path string) *httptest.ResponseRecorder {
		return s.do(s.signed(keys, http.MethodGet, path, "", now))
	}
	refused := map[string]*httptest.ResponseRecorder{
		"another's table":             s.rest(http.MethodGet, "/namespaces/topics/tables/bob", token),
		"another's credentials":       s.rest(http.MethodGet, "/namespaces/topics/tables/bob/credentials", token),
		"no token":                    s.rest(http.MethodGet, "/namespaces/topics/tables/ann", ""),
		"a wrong password":            s.rest(http.MethodGet, "/namespaces/topics/tables/ann", s.logIn("ann", "bob")),
		"an access key as token":      s.rest(http.MethodGet, "/namespaces/topics/tables/ann", keys.AccessKeyID),
		"a change":                    s.rest(http.MethodDelete, "/namespaces/topics/tables/ann", token),
		"another's file":              get(keys, others),
		"a way round":                 get(keys, own+"/../../../.."+others[strings.Index(others, "/bob"):]),
		"another's id":                get(keys, strings.Replace(others, "/bob/", "/ann/", 1)),
		"a segment":                   get(keys, "/b/p/c/segments/1/x.seg"),
		"a listing":                   get(keys, "/b?list-type=2"),
		"another's overheard key":     get(aws.Credentials{AccessKeyID: bobs.AccessKeyID, SecretAccessKey: keys.SecretAccessKey}, others),
		"a key with a changed user":   get(aws.Credentials{AccessKeyID: bobsContent + "." + annsMAC, SecretAccessKey: bobs.SecretAccessKey}, others),
		"an upload":                   s.do(s.signed(keys, http.MethodPut, own, "", now)),
		"an old request":              s.do(s.signed(keys, http.MethodGet, own, "", now.Add(-time.Hour))),
		"a request that was modified": s.do(moved),
	}
	if list := s.rest(http.MethodGet, "/namespaces/topics/tables", token).Body.String(); !strings.Contains(list, "ann") || strings.Contains(list, "bob") || get(keys, own).Code != http.StatusOK {
		t.Errorf("ann cannot read her own table, or sees %s", list)
	}
	s.users["bob"]++
	refused["keys from before a new password"] = get(bobs, others)
	s.rules.Authorizer.Remove(mayRead("ann"))
	refused["keys from before the ACL went"] = get(keys, own)
	for what, w := range refused {
		if w.Code/100 != 4 || w.Body.Len() > 500 {
			t.Errorf("%s: status %d with %d bytes", what, w.Code, w.Body.Len())
		}
	}
}

func TestKeysOfAnOpenClusterEndWhenItIsLocked(t *testing.T) {
	s := newSite(t)
	s.rules.Locked, s.rules.Authorizer = false, acl.New(acl.Options{SuperUsers: []string{wire.Anonymous.Name}})
	keys := s.keys("ann", "")
	s.source.Secrets = [][]byte{[]byte("a newer secret"), s.source.Secrets[0]}
	for _, want := range []int{http.StatusOK, http.StatusForbidden} {
		if w := s.do(s.signed(keys, http.MethodHead, s.file("ann"), "", time.Now())); w.Code != want {
			t.Errorf("locked: %v: status %d", s.rules.Locked, w.Code)
		}
		s.rules.Locked = true
	}
}

func TestATokenForACookieEndsWithThePassword(t *testing.T) {
	s := newSite(t)
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "http://broker/iceberg/v1/oauth/tokens", nil)
	if err := s.catalog.gate.LogIn(w, r, gate.Credentials{User: "ann", Password: "ann"}); err != nil {
		t.Fatal(err)
	}
	r.AddCookie(w.Result().Cookies()[0])
	var response map[string]any
	if err := json.Unmarshal(s.do(r).Body.Bytes(), &response); err != nil {
		t.Fatal(err)
	}
	token, _ := response["access_token"].(string)
	for _, want := range []int{http.StatusOK, http.StatusUnauthorized} {
		if w := s.rest(http.MethodGet, "/namespaces/topics/tables/ann", token); w.Code != want {
			t.Errorf("with password %d: status %d, expected %d", s.users["ann"], w.Code, want)
		}
		s.users["ann"]++
	}
}

// unread is the response to a client that does not read a file.
type unread struct {
	*httptest.ResponseRecorder
	gone <-chan struct{}
}

func (u unread) Write(p []byte) (int, error) {
	if u.Code == http.StatusOK {
		<-u.gone
		return 0, io.ErrClosedPipe
	}
	return u.ResponseRecorder.Write(p)
}

func TestUnreadDownloadsDelayOnlyTheirUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t)
		anns, bobs := s.keys("ann", s.logIn("ann", "ann")), s.keys("bob", s.logIn("bob", "bob"))
		for range 2 * maxDownloads {
			go s.catalog.ServeHTTP(unread{httptest.NewRecorder(), t.Context().Done()}, s.signed(bobs, http.MethodGet, s.file("bob"), "", time.Now()))
		}
		synctest.Wait()
		if w := s.do(s.signed(anns, http.MethodGet, s.file("ann"), "", time.Now())); !bytes.Equal(w.Body.Bytes(), s.data) {
			t.Errorf("another user: status %d with %d bytes", w.Code, w.Body.Len())
		}
		if w := s.do(s.signed(bobs, http.MethodGet, s.file("bob"), "", time.Now())); w.Code != http.StatusServiceUnavailable {
			t.Errorf("the same user: status %d", w.Code)
		}
	})
}

func TestTheRightToDescribeIsNoRightToRead(t *testing.T) {
	s := newSite(t)
	describe := mayRead("ann")
	describe.Resource, describe.Operation = acl.Topic("bob"), acl.Describe
	s.rules.Authorizer.Add(describe)
	token := s.logIn("ann", "ann")
	table := s.rest(http.MethodGet, "/namespaces/topics/tables/bob", token)
	file := s.do(s.signed(s.keys("ann", token), http.MethodGet, s.file("bob"), "", time.Now()))
	if table.Code != http.StatusForbidden || file.Code != http.StatusForbidden {
		t.Errorf("status %d for the table, and %d for its file", table.Code, file.Code)
	}
	if list := s.rest(http.MethodGet, "/namespaces/topics/tables", token).Body.String(); strings.Contains(list, "bob") {
		t.Errorf("ann sees %s", list)
	}
}
