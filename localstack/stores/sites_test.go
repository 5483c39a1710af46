//go:build stores

package stores

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"thermocline/cmd/certs"
	"thermocline/cmd/config"
	"thermocline/ingest/replay"
	"thermocline/localstack/faults"
	"thermocline/localstack/faults/clustertest"
	"thermocline/localstack/processes"
	"thermocline/tiering/object"
)

// operator runs the commands of the manual's page on two sites.
type operator struct {
	*testing.T
	stores twoSites
	dir    string
	// authority signs the certificates of both sites, and tls has the brokers' settings for them.
	authority string
	tls       map[string]string
	// commands are those of the page that have not been run.
	commands []string
}

func newOperator(t *testing.T) *operator {
	o := &operator{T: t, stores: startTwoSites(t), dir: t.TempDir()}

	made, err := certs.Init(filepath.Join(o.dir, "certs"), certs.DefaultValidity, "localhost")
	must(t, err)
	o.authority = filepath.Join(made.Path, config.AuthorityFile)
	o.tls = map[string]string{
		"ssl.keystore.type": "PEM", "ssl.keystore.location": filepath.Join(made.BrokerDir("localhost"), config.BrokerFile),
		"ssl.truststore.type": "PEM", "ssl.truststore.location": o.authority,
	}

	page, err := os.ReadFile("../../docs/second-site.md")
	must(t, err)
	for _, m := range regexp.MustCompile(`(?m)^\$ (thermocline (store copy|promote|replay) .*)$`).FindAllStringSubmatch(string(page), -1) {
		o.commands = append(o.commands, m[1])
	}
	return o
}

// startSite starts three brokers on a store. They are told of the other site's.
func (o *operator) startSite(store, copied string) *processes.Cluster {
	settings := map[string]string{
		"store.url": store, "store.copy.url": copied, "tiering.segment.ms": "2s", "restore.age.ms": "4s",
		"super.users": "User:ANONYMOUS", // the operator, at the plain listener
	}
	for name, value := range o.tls {
		settings[name] = value
	}

	c, _ := clustertest.Start(o.T, 2*time.Minute, processes.Options{Binary: binary, Brokers: 3, Settings: settings, Listeners: []string{secured}})
	return c
}

// command takes the first command of the page that has some words. from is its $FROM, and at the site where it is run.
func (o *operator) command(words, from, at string) *exec.Cmd {
	o.Helper()
	must(o.T, os.WriteFile(filepath.Join(o.dir, "broker.yaml"), fmt.Appendf(nil, "store.url: %q\n", at), 0o600))

	for i, line := range o.commands {
		if !strings.Contains(line+"\n", words) {
			continue
		}

		o.commands = append(o.commands[:i], o.commands[i+1:]...)
		cmd := exec.CommandContext(o.Context(), "sh", "-c", "exec "+strings.Replace(line, "thermocline", binary, 1))
		cmd.Dir, cmd.Env = o.dir, append(cmd.Environ(), "FROM="+from, "TO="+o.stores.writeSecond)
		return cmd
	}

	o.Fatalf("the page has no command with %q", words)
	return nil
}

func (o *operator) do(words, from, at string) string {
	o.Helper()
	cmd := o.command(words, from, at)

	said, err := cmd.CombinedOutput()
	if o.Logf("$ %s\n%s", cmd.Args[2], said); err != nil {
		o.Fatal(err)
	}
	return string(said)
}

// admin runs a command at a site's plain listener.
func (o *operator) admin(c *processes.Cluster, args ...string) string {
	o.Helper()
	return run(o.T, append(args, "--bootstrap-server="+strings.Join(c.Bootstrap(), ","))...)
}

// rules are a site's users, ACLs and quotas.
func (o *operator) rules(c *processes.Cluster) string {
	return o.admin(c, "user", "list") + o.admin(c, "acl", "list") + o.admin(c, "quota", "list")
}

// TestFailOverAndBack loses a site under Java, librdkafka and franz-go, which log in over TLS, and goes back to it as planned.
func TestFailOverAndBack(t *testing.T) {
	o := newOperator(t)
	s := o.stores
	first := o.startSite(s.writeFirst, s.readSecond)

	password := filepath.Join(o.dir, "password")
	must(t, os.WriteFile(password, []byte(clientPassword), 0o600))
	o.admin(first, "user", "add", clientUser, "--new-password-file", password)
	o.admin(first, "acl", "allow", clientUser, "all", "--topic", topic, "--group", "*")
	o.admin(first, "quota", "set", "user="+clientUser, "producer_byte_rate=10MiB")
	o.admin(first, "topic", "create", topic, "--partitions", "6")
	o.publish(first, "oldest", "--partition", "0")
	rules := o.rules(first)

	copier := o.command("--follow", s.readFirst, s.writeSecond)
	must(t, copier.Start())
	name := startName(t, first)
	clients := startClients(t, name.addr, o.authority)
	clients.awaitFlow()

	// The groups' offsets and the users must have reached the copy.
	must(t, faults.Until(within(t), "the copy has all groups", func() error {
		said, err := processes.Command(within(t), binary, "promote", "--store", s.readSecond, "--drill", "--sample", "-o", "json")
		return errors.Join(err, contains(said, `"groups": 3`, `"users": 1`))
	}))
	must(t, contains(o.do("--drill", s.readFirst, s.writeSecond), "The drill has passed"))
	o.do("--verify", s.readFirst, s.writeSecond)

	for _, b := range first.Brokers {
		must(t, b.Kill())
	}
	began := time.Now()
	promoted := o.do("promote --config broker.yaml\n", s.readFirst, s.writeSecond)
	if !regexp.MustCompile(`each partition skips 1\d{3}000000\n`).MatchString(promoted) {
		t.Fatalf("expected a skip of a billion, and a million for each second, found:\n%s", promoted)
	}
	second := o.startSite(s.writeSecond, s.readFirst)
	o.checkFirstWrite(second, began)

	name.moveTo(second)
	clients.awaitFlow()
	defer context.AfterFunc(within(t), func() { _ = copier.Process.Kill() })() // it may have ended just then
	if err := copier.Wait(); copier.ProcessState.ExitCode() != 1 {
		t.Errorf("the copier of a promoted copy: expected exit code 1, found %v", err)
	}

	exported := o.oldSiteReturns(first)
	o.do("--discard-old-records", s.writeFirst, s.writeFirst)
	must(t, contains(o.do("--planned", s.writeFirst, s.writeFirst), "nothing was lost"))
	third := o.startSite(s.writeFirst, s.readSecond)

	name.moveTo(third)
	for _, b := range second.Brokers {
		must(t, b.Stop())
	}
	clients.awaitFlow()

	clients.finish(exported, func() string {
		return o.admin(third, "consume", topic, "--until-end", "--quiet", "--format", `%p %o %v\n`)
	})
	if found := o.rules(third); found != rules {
		t.Errorf("users, ACLs and quotas: expected\n%s\nfound\n%s", rules, found)
	}
	run(t, "restore", "--from", s.readFirst, "--dry-run")

	if len(o.commands) > 0 {
		t.Errorf("commands of the page that were not run: %q", o.commands)
	}
}

func (o *operator) publish(c *processes.Cluster, value string, args ...string) {
	produce := exec.CommandContext(within(o.T), binary, append([]string{"produce", topic, "--bootstrap-server=" + strings.Join(c.Bootstrap(), ",")}, args...)...)
	produce.Stdin = strings.NewReader(value + "\n")
	must(o.T, produce.Run())
}

func (o *operator) checkFirstWrite(c *processes.Cluster, promoted time.Time) {
	o.publish(c, "first")
	o.Logf("from promote to the first acknowledgement, with the brokers' start: %v", time.Since(promoted))

	// The last offsets reach back beyond those that were skipped.
	last := o.admin(c, "consume", topic, "--from", "-1000000", "--until-end", "--quiet", "--partition", "0", "--format", `%o\n`)
	if !strings.HasPrefix(last, "0\n") {
		o.Errorf("the last million of a short partition: expected offset 0 first, found %.40q", last)
	}
}

// oldSiteReturns starts the lost brokers, which must refuse writes, and returns the values that only they had.
func (o *operator) oldSiteReturns(c *processes.Cluster) (values []string) {
	t, s := o.T, o.stores
	for i := range c.Brokers {
		must(t, c.RestartBroker(i))
	}
	must(t, c.WaitReady(within(t)))

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	produce := exec.CommandContext(ctx, binary, "produce", topic, "--bootstrap-server="+strings.Join(c.Bootstrap(), ","))
	produce.Stdin = strings.NewReader("refused\n")
	said, err := produce.CombinedOutput()
	if err == nil {
		t.Fatalf("the old site has taken a write: %s", said)
	}
	must(t, contains(string(said), "was promoted"))

	o.awaitUploads(c, open(t, s.readFirst))
	must(t, contains(o.do(`--old-store "$FROM"`, s.writeFirst, s.writeSecond), "The old site is fenced"))
	o.do("--missing-from", s.readFirst, s.writeSecond)

	for _, b := range c.Brokers {
		must(t, b.Stop())
	}

	export, err := os.ReadFile(filepath.Join(o.dir, topic+".json"))
	must(t, err)
	for line := range strings.Lines(string(export)) {
		var record struct{ Value string }
		must(t, json.Unmarshal([]byte(line), &record))
		values = append(values, record.Value)
	}
	return values
}

// awaitUploads waits until a site's store has all records of its brokers.
func (o *operator) awaitUploads(c *processes.Cluster, store object.Store) {
	ctx := within(o.T)
	admin, err := faults.Admin(c)
	must(o.T, err)
	defer admin.Close()

	must(o.T, faults.Until(ctx, "the old site has uploaded everything", func() error {
		ends, err := admin.ListEndOffsets(ctx, topic)
		found, errFind := replay.Find(ctx, store, topic, time.Time{})
		if err := errors.Join(err, ends.Error(), errFind); err != nil {
			return err
		}

		for _, p := range found.Partitions {
			if end := ends[topic][p.Number].Offset; p.TieredEnd != end {
				return fmt.Errorf("partition %d: %d of %d offsets are in the store", p.Number, p.TieredEnd, end)
			}
		}
		return nil
	}))
}
