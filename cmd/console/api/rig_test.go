package api_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"thermocline/cmd/broker"
	"thermocline/cmd/config"
	"thermocline/cmd/console/api"
	"thermocline/localstack/ports"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/object"
	"thermocline/tiering/object/faulty"
	"thermocline/tiering/object/memory"
)

// rig is three brokers with SASL and ACLs, of which only the first has an HTTP port. Each
// user's password is his name.
type rig struct {
	dir   string
	url   string
	admin *broker.Admin
	kafka []kgo.Opt // as the administrator
	stop  []func() error
	store *faulty.Store

	spec struct {
		Paths map[string]map[string]struct {
			Responses map[string]struct {
				Content map[string]struct{ Schema *schema }
			}
		}
		Components struct{ Schemas map[string]*schema }
	}
	patterns http.ServeMux
	untried  map[string]bool // operations that have never succeeded
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newRig(t *testing.T) *rig {
	r := &rig{dir: t.TempDir(), untried: map[string]bool{}}
	must(t, os.WriteFile(filepath.Join(r.dir, "password"), []byte("admin"), 0o600))
	r.store = faulty.New(memory.New(memory.Options{}), 1)
	rows := metadatamemory.New()
	t.Cleanup(func() {
		var all sync.WaitGroup
		for _, stop := range r.stop {
			all.Go(func() {
				if err := stop(); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	})
	var brokers []*broker.Broker
	for node := 1; node <= 3; node++ {
		peer, err := ports.Take(1)
		must(t, err)
		c, err := config.Load("", func(string) (string, bool) { return "", false }, map[string]string{
			"node.id": strconv.Itoa(node), "listeners": "SASL_PLAINTEXT://127.0.0.1:0", "peer.listener": fmt.Sprint("127.0.0.1:", peer),
			"data.dir": filepath.Join(r.dir, strconv.Itoa(node)), "shards.per.broker": "1", "etcd.endpoints": "in-process", "store.url": "memory:unused",
			"wal.max.bytes": "64MiB", "wal.file.bytes": "4MiB", "tiering.segment.ms": "10m", "group.initial.rebalance.delay.ms": "0",
			"first.admin.password.file": filepath.Join(r.dir, "password"), "super.users": "User:admin", "connection.failed.authentication.delay.ms": "0",
			"group.streams.initial.rebalance.delay.ms": "0",
		})
		must(t, err)
		b, err := broker.Start(t.Context(), broker.Options{Config: c, Metadata: rows, Uploads: object.NewCounted(r.store), Cold: object.NewCounted(r.store), Logger: slog.New(slog.DiscardHandler)})
		must(t, err)
		brokers, r.stop = append(brokers, b), append(r.stop, sync.OnceValue(b.Close))
	}
	for _, b := range brokers {
		until(t, b.Ready)
	}
	port, err := broker.StartAdmin("127.0.0.1:0", nil, brokers[0].Ready, func() any { return brokers[0].Status() })
	must(t, err)
	t.Cleanup(func() { must(t, port.Close(context.Background())) })
	port.Export(brokers[0])
	r.admin = port
	r.url, r.kafka = port.URL(), []kgo.Opt{kgo.SeedBrokers(brokers[0].KafkaAddr()), kgo.MetadataMinAge(50 * time.Millisecond), kgo.SASL(scram.Auth{User: "admin", Pass: "admin"}.AsSha256Mechanism())}

	_, file := r.send(t, "", "GET "+api.Prefix+"/openapi.json", "")
	must(t, json.Unmarshal(file, &r.spec))
	for path, methods := range r.spec.Paths {
		for method := range methods {
			pattern := strings.ToUpper(method) + " " + path
			r.patterns.Handle(pattern, http.NotFoundHandler())
			r.untried[pattern] = true
		}
	}
	return r
}

func until(t *testing.T, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; <-time.After(50 * time.Millisecond) {
		if err := check(); err == nil || time.Now().After(deadline) {
			must(t, err)
			return
		}
	}
}

func (r *rig) send(t *testing.T, user, request, body string) (int, []byte) {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(t.Context(), method, r.url+path, strings.NewReader(body))
	must(t, err)
	if user != "" {
		req.SetBasicAuth(user, user)
	}
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	defer resp.Body.Close()
	answer, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.StatusCode, answer
}

// call makes a request like "GET /topics", again while the cluster is busy, and holds the
// answer against openapi.json.
func (r *rig) call(t *testing.T, user, request, body string) (status int, answer []byte) {
	t.Helper()
	method, path, _ := strings.Cut(request, " ")
	until(t, func() error {
		status, answer = r.send(t, user, method+" "+api.Prefix+path, body)
		return expect(status < 500, "%s: %d %s", request, status, answer)
	})
	req, _ := http.NewRequest(method, path, nil)
	_, pattern := r.patterns.Handler(req)
	s := r.spec.Components.Schemas["Failure"]
	if status == http.StatusOK {
		delete(r.untried, pattern)
		s = r.spec.Paths[strings.Fields(pattern)[1]][strings.ToLower(method)].Responses["200"].Content["application/json"].Schema
	}
	if s != nil {
		var v any
		must(t, json.Unmarshal(answer, &v))
		must(t, r.fits(s, v, request+": answer"))
	}
	return status, answer
}

func (r *rig) answers(t *testing.T, status int, user, request, body string) []byte {
	t.Helper()
	got, answer := r.call(t, user, request, body)
	must(t, expect(got == status, "%s as %q: expected %d, found %d %.300s", request, user, status, got, answer))
	return answer
}

// do is the administrator's, and must succeed.
func (r *rig) do(t *testing.T, request, body string) []byte {
	t.Helper()
	return r.answers(t, http.StatusOK, "admin", request, body)
}

func get[T any](t *testing.T, r *rig, user, path string) (v T) {
	t.Helper()
	must(t, json.Unmarshal(r.answers(t, http.StatusOK, user, "GET "+path, ""), &v))
	return v
}

// await asks as the administrator until the answer is as it should be.
func await[T any](t *testing.T, r *rig, path string, ok func(T) bool) (v T) {
	t.Helper()
	until(t, func() error {
		status, answer := r.call(t, "admin", "GET "+path, "")
		v = *new(T)
		return expect(status == http.StatusOK && json.Unmarshal(answer, &v) == nil && ok(v), "%s: %.2000s", path, answer)
	})
	return v
}

func expect(ok bool, format string, args ...any) error {
	if ok {
		return nil
	}
	return fmt.Errorf(format, args...)
}

type schema struct {
	Ref        string `json:"$ref"`
	Type       string
	Items      *schema
	Properties map[string]*schema
	Required   []string
}

// fits is stricter than JSON Schema: no field may be undescribed.
func (r *rig) fits(s *schema, v any, at string) (err error) {
	if s == nil {
		return fmt.Errorf("%s is not described", at)
	}
	if s.Ref != "" {
		s = r.spec.Components.Schemas[filepath.Base(s.Ref)]
	}
	is := "null"
	switch v := v.(type) {
	case map[string]any:
		is = "object"
		for _, name := range s.Required {
			err = errors.Join(err, expect(v[name] != nil, "%s lacks %s", at, name))
		}
		for name, field := range v {
			err = errors.Join(err, r.fits(s.Properties[name], field, at+"."+name))
		}
	case []any:
		is = "array"
		for _, item := range v {
			err = errors.Join(err, r.fits(s.Items, item, at+"[]"))
		}
	case float64:
		if is = "number"; s.Type == "integer" && v == math.Trunc(v) && math.Abs(v) <= math.MaxInt64 {
			is = s.Type
		}
	case string:
		is = "string"
	case bool:
		is = "boolean"
	}
	return errors.Join(err, expect(is == s.Type, "%s: expected %s, found %s", at, s.Type, is))
}
