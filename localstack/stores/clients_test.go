//go:build stores

package stores

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"thermocline/localstack/conform"
	"thermocline/localstack/faults"
	"thermocline/wal/sleep"
)

const (
	topic                      = "flights"
	clientUser, clientPassword = "shop", "a long password"

	// feedEvery is the pause between two values for a producer.
	feedEvery = 100 * time.Millisecond
)

// bootstrapName is a TCP proxy: it passes connections on to the site that it was last moved to.
type bootstrapName struct {
	addr   string
	target atomic.Pointer[cluster]
}

func startName(t *testing.T, host string, c *cluster) *bootstrapName {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "9092"))
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })

	n := &bootstrapName{addr: l.Addr().String()}
	n.moveTo(c)
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go n.pass(conn)
		}
	}()
	return n
}

func (n *bootstrapName) moveTo(c *cluster) { n.target.Store(c) }

// pass ends when either side closes its connection.
func (n *bootstrapName) pass(client net.Conn) {
	defer func() { _ = client.Close() }()
	broker, err := net.Dial("tcp", n.target.Load().bootstrap())
	if err != nil {
		return
	}

	go func() {
		_, _ = io.Copy(broker, client)
		_ = broker.Close()
	}()
	_, _ = io.Copy(client, broker)
}

// library is a client library, and what the manual says that it needs.
type library struct {
	// driver is its name in package conform, and row that in the manual's table.
	driver, row string
	idempotent  bool

	relay              conform.Relay
	producer, consumer needs
}

var allLibraries = []library{
	{driver: "java4", row: "Java 4", idempotent: true},
	{driver: "java3", row: "Java 3.9", idempotent: true},
	{driver: "kcat", row: "librdkafka 2.0", idempotent: true},
	{driver: "confluent", row: "librdkafka 2.16", idempotent: true},
	{driver: "franz", row: "franz-go", idempotent: true},
	{driver: "sarama", row: "sarama", idempotent: true},
	{driver: "kafkago", row: "kafka-go"},
	{driver: "kafkapython", row: "kafka-python", idempotent: true},
}

// value is the n-th that the library's producer is given.
func (l *library) value(n int) string { return fmt.Sprintf("%s-%d", l.driver, n) }

// needs is a cell of the manual's table.
type needs struct {
	settings []string
	restart  bool
}

var settingInCell = regexp.MustCompile("`([^`]+)`")

func readNeeds(cell string) needs {
	n := needs{restart: strings.Contains(cell, "restart")}
	for _, m := range settingInCell.FindAllStringSubmatch(cell, -1) {
		n.settings = append(n.settings, m[1])
	}
	return n
}

// installLibraries returns those that CLIENTS names.
func installLibraries(t *testing.T) (chosen []*library) {
	names := strings.Split(cmp.Or(os.Getenv("CLIENTS"), "java4,kcat,franz"), ",")
	var known []string
	for _, l := range allLibraries {
		known = append(known, l.driver)
		if names[0] == "all" || slices.Contains(names, l.driver) {
			chosen = append(chosen, &l)
		}
	}
	if len(chosen) < len(names) {
		t.Fatalf("CLIENTS: expected all, or some of %s; found %s", strings.Join(known, ","), strings.Join(names, ","))
	}

	page, dir := readPage(t), t.TempDir()
	var installing errgroup.Group
	for _, l := range chosen {
		cells := regexp.MustCompile(`(?m)^\| ` + regexp.QuoteMeta(l.row) + `[^|]*\|([^|]*)\|([^|]*)\|$`).FindStringSubmatch(page)
		if cells == nil {
			t.Fatalf("the page has no row that says what the producers and consumers of %s need", l.row)
		}
		l.producer, l.consumer = readNeeds(cells[1]), readNeeds(cells[2])

		installing.Go(func() (err error) {
			l.relay, err = conform.InstallRelay(t.Context(), l.driver, "../conform/clients", dir)
			return err
		})
	}
	must(t, installing.Wait())
	return chosen
}

// clients are a producer and a group's consumer of each library. They get what the manual's table says, and nothing else.
type clients struct {
	*testing.T
	ledger *ledger
	// dir has their logins and logs.
	dir          string
	applications []*application

	feeding     context.Context
	stopFeeding context.CancelFunc
}

// application is a library's producer or consumer.
type application struct {
	*library
	role string
	needs
	// kill returns once all that it has printed is in the ledger.
	kill func()
}

func startClients(t *testing.T, libraries []*library, bootstrap, authority string) *clients {
	c := &clients{T: t, ledger: newLedger(libraries), dir: t.TempDir()}
	c.feeding, c.stopFeeding = context.WithCancel(t.Context())

	t.Cleanup(func() {
		for _, a := range c.applications {
			a.kill()
			if said, _ := os.ReadFile(c.logOf(a)); t.Failed() {
				t.Logf("%s, to %s, has said last:\n%s", a.driver, a.role, said[max(len(said)-2000, 0):])
			}
		}
	})

	for _, l := range libraries {
		login := fmt.Appendf(nil, "bootstrap=%s\ntopic=%s\ngroup=%s\nprotocol=SASL_SSL\nca=%s\npair=\nmechanism=SCRAM-SHA-512\nuser=%s\nsecret=%s\n",
			bootstrap, topic, l.driver, authority, clientUser, clientPassword)
		must(t, os.WriteFile(c.loginOf(l), login, 0o600))

		for _, a := range []*application{{library: l, role: "produce", needs: l.producer}, {library: l, role: "consume", needs: l.consumer}} {
			c.start(a)
			c.applications = append(c.applications, a)
		}
	}
	return c
}

func (c *clients) loginOf(l *library) string { return filepath.Join(c.dir, l.driver+".login") }
func (c *clients) logOf(a *application) string {
	return filepath.Join(c.dir, a.driver+"-"+a.role+".log")
}

func (c *clients) start(a *application) {
	log, err := os.OpenFile(c.logOf(a), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	must(c.T, err)
	defer func() { _ = log.Close() }() // the process has its own

	ctx, kill := context.WithCancel(c.Context())
	cmd := a.relay.Command(ctx, a.role, c.loginOf(a.library), a.settings...)
	cmd.Stderr = log
	input, errIn := cmd.StdinPipe()
	output, errOut := cmd.StdoutPipe()

	var running sync.WaitGroup
	a.kill = func() {
		kill()
		running.Wait()
	}
	must(c.T, errors.Join(errIn, errOut, cmd.Start()))

	running.Go(func() {
		for lines := bufio.NewScanner(output); lines.Scan(); {
			c.ledger.note(a.library, lines.Text())
		}

		// One that needs a restart may end first. If it ends at another time, its records are missed.
		if err := cmd.Wait(); ctx.Err() == nil && !a.restart {
			c.ledger.complain(a.library, "it has ended by itself, when it was to %s: %v", a.role, err)
		}
	})

	if a.role == "produce" {
		running.Go(func() {
			for sleep.For(ctx, feedEvery) && c.feeding.Err() == nil {
				_, _ = fmt.Fprintln(input, c.ledger.give(a.library)) // The end of a producer is noted above.
			}
		})
	}
}

// follow has the clients follow the bootstrap name, which has moved.
func (c *clients) follow() {
	c.Helper()
	for _, a := range c.applications {
		if !a.restart {
			continue
		}

		a.kill()
		if a.role == "produce" {
			c.ledger.abandon(a.library)
		}
		c.start(a)
	}
	c.awaitFlow()
}

// awaitFlow waits until each producer has a value acknowledged that it is given from now on, and each consumer has them all.
func (c *clients) awaitFlow() {
	c.Helper()
	began, values := time.Now(), c.ledger.nextValues()

	c.await("all clients go on", func() error { return errors.Join(c.ledger.unacknowledged(values), c.ledger.unread(values)) })
	c.Logf("all clients go on after %v", time.Since(began))
}

// await ends the test as soon as the ledger has a complaint.
func (c *clients) await(what string, cond func() error) {
	c.Helper()
	must(c.T, faults.Until(within(c.T), what, func() error {
		must(c.T, c.ledger.complaints())
		return cond()
	}))
}

// finish holds the ledger against the log. That and the copy, as it was before the loss, are lines of partition, offset
// and value. exported are the values that only the lost site had.
func (c *clients) finish(copied string, exported []string, readLog func() string) {
	c.stopFeeding()
	c.await("all values are acknowledged", c.ledger.pending)

	var values []string
	c.await("the log has all that was acknowledged", func() (err error) {
		values, err = c.ledger.checkLog(readLog(), copied, exported)
		return err
	})

	c.await("all consumers have the whole log", func() error { return c.ledger.unread(values) })
	must(c.T, c.ledger.complaints())
	c.Logf("%d records are in the log, and %d were exported from the lost site", len(values), len(exported))
}
