//go:build stores

package stores

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"thermocline/cmd/certs"
	"thermocline/cmd/config"
	"thermocline/localstack/faults"
	"thermocline/localstack/ports"
	"thermocline/localstack/processes"
	"thermocline/wal/vfs/system"
)

// operator follows the manual's page on two sites, with clusters from thermocline init.
type operator struct {
	*testing.T
	stores twoSites
	// dir is where init is run. It writes into the folder cluster there.
	dir string
	// addresses has a loopback address for each host name on the page.
	addresses map[string]string
	// commands are those of the page that have not been run.
	commands []string
}

func readPage(t *testing.T) string {
	page, err := os.ReadFile("../../docs/second-site.md")
	must(t, err)
	return string(page)
}

// pageCommand finds the commands behind a prompt, and those in the text that have flags.
var pageCommand = regexp.MustCompile("(?m)^ *\\$ (thermocline .*)$|`(thermocline [^`]* --[^`]*)`")

// newOperator has to run the commands of the sections that it is responsible for. The test fails if one is left.
func newOperator(t *testing.T, responsible func(section string) bool) *operator {
	o := &operator{T: t, stores: startTwoSites(t), dir: t.TempDir(), addresses: map[string]string{}}
	t.Setenv("MINIO_ACCESS_KEY", "") // Only the keys that the page names may count.
	t.Setenv("MINIO_SECRET_KEY", "")

	// The ports of init are fixed. A port that this process holds gives it addresses that no other test has.
	port, err := ports.Take(1)
	must(t, err)
	for i, host := range []string{"a1", "a2", "a3", "b1", "b2", "b3", "kafka"} {
		o.addresses[host+".example"] = fmt.Sprintf("127.%d.%d.%d", port/256, port%256, i+1)
	}

	for section := range strings.SplitSeq(readPage(t), "\n## ") {
		if title, _, _ := strings.Cut(section, "\n"); !responsible(title) {
			continue
		}
		for _, m := range pageCommand.FindAllStringSubmatch(section, -1) {
			o.commands = append(o.commands, m[1]+m[2])
		}
	}

	t.Cleanup(func() {
		if t.Failed() {
			t.Log(strings.Join(processes.LogEnds(o.dir), "\n"))
		} else if len(o.commands) > 0 {
			t.Errorf("commands of the page that were not run: %q", o.commands)
		}
	})
	return o
}

func (o *operator) authority() string { return filepath.Join(o.dir, "cluster", config.AuthorityFile) }
func (o *operator) login() string     { return filepath.Join(o.dir, "cluster", certs.AdminFile) }

func (o *operator) firstUser() *url.Userinfo {
	text, err := os.ReadFile(o.login())
	must(o.T, err)

	m := regexp.MustCompile(`username="([^"]+)" password="([^"]+)"`).FindStringSubmatch(string(text))
	if m == nil {
		o.Fatalf("%s: expected a user's name and password, found none", o.login())
	}
	return url.UserPassword(m[1], m[2])
}

// command takes the first command of the page that has some words. It is to run in dir, which also stands for
// /etc/thermocline. from is its $FROM.
func (o *operator) command(words, from, dir string) *exec.Cmd {
	o.Helper()
	i := slices.IndexFunc(o.commands, func(line string) bool { return strings.Contains(line+"\n", words) })
	if i < 0 {
		o.Fatalf("the page has no command with %q", words)
	}
	line := o.commands[i]
	o.commands = slices.Delete(o.commands, i, i+1)

	examples := []string{"/etc/thermocline", dir, "/backup", o.dir}
	for host, address := range o.addresses {
		examples = append(examples, host, address)
	}
	line = strings.NewReplacer(examples...).Replace(line)

	cmd := exec.CommandContext(o.Context(), "sh", "-c", "exec "+binary+strings.TrimPrefix(line, "thermocline"))
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "FROM="+from, "TO="+o.stores.writeSecond)
	cmd.SysProcAttr = system.Child(false)
	return cmd
}

func (o *operator) do(words, from, dir string) string {
	o.Helper()
	return o.execute(o.command(words, from, dir))
}

func (o *operator) execute(cmd *exec.Cmd) string {
	o.Helper()
	said, err := cmd.CombinedOutput()
	o.Logf("$ %s\n%s", strings.Join(cmd.Args, " "), said)
	must(o.T, err)
	return string(said)
}

// cluster is the three brokers of a site.
type cluster struct {
	o       *operator
	hosts   []string
	brokers [3]*processes.Process
}

// cluster is the site whose hosts' names begin with a letter.
func (o *operator) cluster(letter string) *cluster {
	c := &cluster{o: o}
	for i := range c.brokers {
		c.hosts = append(c.hosts, o.addresses[fmt.Sprintf("%s%d.example", letter, i+1)])
	}
	return c
}

// initFirstSite does what the README says. Uploads and checkpoints are more frequent than by default.
func (o *operator) initFirstSite() *cluster {
	c := o.cluster("a")

	store, err := url.Parse(o.stores.writeFirst)
	must(o.T, err)
	keys, err := os.ReadFile(store.Query().Get("credentials"))
	must(o.T, err)

	cmd := exec.CommandContext(within(o.T), binary, "init", "--hosts", strings.Join(c.hosts, ","), "--store", o.stores.first.url(o.stores.firstBucket, "prod"))
	cmd.Dir = o.dir
	cmd.Env = append(cmd.Environ(), strings.Fields(string(keys))...)
	o.execute(cmd)

	c.hurry()
	return c
}

func (c *cluster) hurry() {
	c.set("tiering.segment.ms", "2s")
	c.set("restore.age.ms", "4s")
}

// dir has the files of the i-th broker.
func (c *cluster) dir(i int) string { return filepath.Join(c.o.dir, "cluster", "brokers", c.hosts[i]) }

func (c *cluster) bootstrap() string { return net.JoinHostPort(c.hosts[0], "9092") }

// set changes a setting in each broker's file. An empty value removes it.
func (c *cluster) set(name, value string) {
	for i := range c.hosts {
		file := filepath.Join(c.dir(i), "broker.yaml")
		text, err := os.ReadFile(file)
		must(c.o.T, err)

		text = regexp.MustCompile(`(?m)^`+regexp.QuoteMeta(name)+`:.*\n`).ReplaceAll(text, nil)
		if value != "" {
			text = fmt.Appendf(text, "%s: %s\n", name, value)
		}
		must(c.o.T, os.WriteFile(file, text, 0o644))
	}
}

func (c *cluster) startBroker(i int) {
	t, host := c.o.T, c.hosts[i]
	broker, err := processes.Run(within(t), host, binary, c.o.dir, net.JoinHostPort(host, "9644"), "broker", "--config", filepath.Join(c.dir(i), "broker.yaml"))
	must(t, err)

	t.Cleanup(func() { must(t, broker.Kill()) })
	c.brokers[i] = broker
}

func (c *cluster) start() {
	for i := range c.brokers {
		c.startBroker(i)
	}
}

// standBy starts brokers that must wait for a promotion. Only their logs tell a stranger so.
func (c *cluster) standBy() {
	t := c.o.T
	for _, b := range c.brokers {
		if b != nil {
			must(t, os.Remove(b.LogFile))
		}
	}

	c.start()
	for _, b := range c.brokers {
		must(t, faults.Until(within(t), b.Name+" stands by", func() error {
			said, err := os.ReadFile(b.LogFile)
			return errors.Join(err, contains(string(said), "waiting for a promotion"))
		}))
	}
}

func (c *cluster) stop() {
	for _, b := range c.brokers {
		must(c.o.T, b.Stop())
	}
}

func (c *cluster) emptyDataDirectories() {
	for _, host := range c.hosts {
		dir := filepath.Join(c.o.dir, "cluster", "data", host)
		entries, err := os.ReadDir(dir)
		must(c.o.T, err)

		for _, e := range entries {
			must(c.o.T, os.RemoveAll(filepath.Join(dir, e.Name())))
		}
	}
}

func (c *cluster) awaitReady() {
	c.o.Helper()
	c.awaitReadiness(http.StatusOK)
}

// awaitReadiness waits until each broker's /readyz has a status and some words.
func (c *cluster) awaitReadiness(status int, words ...string) {
	t := c.o.T
	t.Helper()
	trust, err := certs.Source{Authorities: c.o.authority()}.ClientConfig()
	must(t, err)
	web := http.Client{Transport: &http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}, Timeout: patience}

	for _, host := range c.hosts {
		// A stranger is not told the reason.
		page := url.URL{Scheme: "https", User: c.o.firstUser(), Host: net.JoinHostPort(host, "9644"), Path: "/readyz"}
		must(t, faults.Until(within(t), fmt.Sprintf("/readyz of %s has status %d", host, status), func() error {
			resp, err := web.Get(page.String())
			if err != nil {
				return err
			}

			said, err := io.ReadAll(resp.Body)
			if resp.StatusCode != status {
				err = fmt.Errorf("found %d: %s", resp.StatusCode, said)
			}
			return errors.Join(err, contains(string(said), words...), resp.Body.Close())
		}))
	}
}

// asAdmin is a command with the login of the first user.
func (c *cluster) asAdmin(args ...string) *exec.Cmd {
	return exec.CommandContext(within(c.o.T), binary, append(args, "--bootstrap-server", c.bootstrap(), "--command-config", c.o.login())...)
}

func (c *cluster) admin(args ...string) string {
	c.o.Helper()
	said, err := c.asAdmin(args...).CombinedOutput()
	if err != nil {
		c.o.Fatalf("thermocline %s: %v\n%s", strings.Join(args, " "), err, said)
	}
	return string(said)
}

func (c *cluster) publish(value string, args ...string) error {
	produce := c.asAdmin(append([]string{"produce", topic}, args...)...)
	produce.Stdin = strings.NewReader(value + "\n")

	if said, err := produce.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, said)
	}
	return nil
}

// records are the topic's, as lines of partition, offset and value.
func (c *cluster) records() string {
	return c.admin("consume", topic, "--until-end", "--quiet", "--format", placeFormat)
}

const placeFormat = `%p %o %v\n`

// rules are a site's users, ACLs and quotas.
func (c *cluster) rules() string {
	return c.admin("user", "list") + c.admin("acl", "list") + c.admin("quota", "list")
}
