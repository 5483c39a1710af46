//go:build conform

package conform

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/certs"
	"thermocline/ingest/login/logintest"
	"thermocline/localstack/faults/clustertest"
	"thermocline/localstack/processes"
)

// attempt is one try to write to a topic of its own, with some credentials.
type attempt struct {
	scenario, listener, credentials string
	// with is what the driver is told (scenarios.md).
	with map[string]string
}

const (
	right = "right"
	// brief is a SASL_SSL listener whose sessions last briefSession, and briefRecords, with the
	// drivers' pauses, take more than two of them.
	brief, briefSession, briefRecords = "BRIEF", "3s", 70
)

// records is how many it must leave in its topic.
func (a attempt) records() int64 {
	switch {
	case a.credentials != right:
		return 0
	case a.listener == brief:
		return briefRecords
	}
	return 1
}

// loginMatrix is what all clients try, each against a broker of its own.
type loginMatrix struct {
	settings  map[string]string
	authority string
	attempts  []attempt
}

func newLoginMatrix(t *testing.T) *loginMatrix {
	d, err := certs.Init(t.TempDir(), 24*time.Hour, "localhost")
	must(t, err)
	foreign, err := certs.Init(t.TempDir(), 24*time.Hour)
	must(t, err)
	expired, err := certs.OpenDirectory(d.Path, -time.Hour)
	must(t, err)
	password, err := os.ReadFile(filepath.Join(d.BrokerDir("localhost"), "admin.password"))
	must(t, err)
	issuer := logintest.NewIssuer(t, "key")
	m := &loginMatrix{settings: issuer.Settings(), authority: filepath.Join(d.Path, "ca.pem")}
	maps.Copy(m.settings, map[string]string{
		"certs.dir": d.BrokerDir("localhost"), "ssl.client.auth": "required", "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
		"allow.everyone.if.no.acl.found": "true", // whoever gets in can write: it is the login that refuses
		"listener.security.protocol.map": brief + ":SASL_SSL", "store.url": "memory:logins", "shards.per.broker": "1",
	})
	add := func(scenario, listener, credentials string, with ...string) {
		a := attempt{"login-" + scenario, listener, credentials, map[string]string{"protocol": listener, "user": "admin"}}
		for pair := range slices.Chunk(with, 2) {
			a.with[pair[0]] = strings.TrimSpace(pair[1])
		}
		if slices.Contains(wanted(logins), a.scenario) {
			m.attempts = append(m.attempts, a)
		}
	}
	for _, listener := range []string{"SASL_PLAINTEXT", "SASL_SSL"} {
		for _, mechanism := range []string{"PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"} {
			add(strings.ToLower(mechanism), listener, right, "mechanism", mechanism, "secret", string(password))
			add(strings.ToLower(mechanism), listener, "wrong", "mechanism", mechanism, "secret", "guess")
		}
		add("oauthbearer", listener, right, "mechanism", "OAUTHBEARER", "secret", issuer.Token("admin", nil))
		add("oauthbearer", listener, "wrong", "mechanism", "OAUTHBEARER", "secret", logintest.NewIssuer(t, "key").Token("admin", nil))
		add("oauthbearer", listener, "expired", "mechanism", "OAUTHBEARER", "secret", issuer.Token("admin", map[string]any{"exp": 1}))
		add("missing", listener, "missing", "protocol", strings.TrimPrefix(listener, "SASL_"))
	}
	for credentials, by := range map[string]*certs.Directory{right: d, "wrong": foreign, "expired": expired} {
		pair, err := by.AddClient(credentials)
		must(t, err)
		add("mutual-tls", "SSL", credentials, "pair", pair)
	}
	add("missing", "SSL", "missing")
	add("again", brief, right, "protocol", "SASL_SSL", "mechanism", "SCRAM-SHA-512", "secret", string(password))
	return m
}

// runLogins adds the scenarios about logins to the clients' columns.
func (s *suite) runLogins(t *testing.T, ctx context.Context, chosen []client, commands map[string]command) {
	ours, ok := s.target.(*Thermocline)
	if !ok || len(wanted(logins)) == 0 {
		return // they take brokers with settings of their own
	}
	m := newLoginMatrix(t)
	eachClient(t, chosen, func(name string) {
		// A test of its own ends the client's broker as soon as the client is done.
		t.Run("logins of "+name, func(t *testing.T) {
			dir := t.TempDir()
			c, _ := clustertest.Start(t, time.Minute, processes.Options{
				Binary: ours.binary, Dir: dir, Brokers: 1, Settings: m.settings, Listeners: []string{"SASL_PLAINTEXT", "SASL_SSL", "SSL", brief},
				Env: []string{"THERMOCLINE_LISTENER_NAME_BRIEF_CONNECTIONS_MAX_REAUTH_MS=" + briefSession},
			})
			var version string
			results, err := m.run(ctx, c, dir, func(files []string) (results []Result) {
				version, results = s.drive(t, ctx, name, commands[name], c.Bootstrap(), files)
				return results
			})
			if err != nil {
				t.Error(err)
			}
			s.note(name, version, results)
		})
	})
}

// run has a driver make all attempts, and judges them by what the driver says and by what the
// broker has.
func (m *loginMatrix) run(ctx context.Context, c *processes.Cluster, dir string, drive func(files []string) []Result) ([]Result, error) {
	adm, err := kadm.NewOptClient(kgo.SeedBrokers(c.Bootstrap()...))
	if err != nil {
		return nil, err
	}
	defer adm.Close()
	var topics, files []string
	for i, a := range m.attempts {
		topics, files = append(topics, "t"+strconv.Itoa(i)), append(files, filepath.Join(dir, strconv.Itoa(i)+".login"))
		seconds := 60
		if a.credentials != right {
			seconds = 2 // many clients try again until their time is over
		}
		text := fmt.Sprintf("bootstrap=%s\ntopic=%s\nca=%s\nrecords=%d\nseconds=%d\n", c.BootstrapOf(a.listener)[0], topics[i], m.authority, max(a.records(), 1), seconds)
		for _, key := range []string{"protocol", "mechanism", "user", "secret", "pair"} {
			text += key + "=" + a.with[key] + "\n"
		}
		err = errors.Join(err, os.WriteFile(files[i], []byte(text), 0o600))
	}
	made, failed := adm.CreateTopics(ctx, 1, 1, nil, topics...)
	if err = errors.Join(err, failed, made.Error()); err != nil {
		return nil, err
	}
	said := drive(files)
	ends, err := adm.ListEndOffsets(ctx, topics...)
	log, failed := os.ReadFile(c.Brokers[0].LogFile)
	var rows []Result
	for _, scenario := range wanted(logins) {
		row := Result{Scenario: scenario, Result: Pass}
		if scenario == "login-again" && strings.Contains(string(log), "session has expired") {
			row.Detail = "the client did not log in again in time: the broker closed its connection, and it made a new one"
		}
		for i, got := range said {
			if a := m.attempts[i]; a.scenario == scenario {
				a.judge(&row, got, ends[topics[i]][0].Offset)
			}
		}
		rows = append(rows, row)
	}
	return rows, errors.Join(err, failed, ends.Error())
}

func (a attempt) judge(row *Result, got Result, written int64) {
	row.Seconds += got.Seconds
	switch want := a.records(); {
	case got.Result == NA:
		row.Result, row.Detail = NA, got.Detail
	case (got.Result == Pass) != (want > 0) || written < want || want == 0 && written > 0:
		row.Result, row.Detail = Fail, fmt.Sprintf("%s credentials on %s: %d records are there, expected %d; the client: %s %s", a.credentials, a.listener, written, want, got.Result, got.Detail)
	}
}
