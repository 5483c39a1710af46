//go:build stores

package stores

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/cmd/cli"
	"thermocline/ingest/replay"
	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
	"thermocline/tiering/object"
	"thermocline/wal/vfs/system"
)

// TestFailOverAndBack loses a site under the libraries that CLIENTS names, which log in over TLS, and goes back to it as planned.
func TestFailOverAndBack(t *testing.T) {
	libraries := installLibraries(t)
	o := newOperator(t, func(section string) bool { return !aboutOneSite(section) })
	s := o.stores

	first := o.initFirstSite()
	first.set("store.copy.url", s.readSecond)
	first.start()
	first.awaitReady()
	first.prepareFor(libraries)
	rules := first.rules()

	copier := o.command("--follow", s.readFirst, o.dir)
	must(t, copier.Start())
	o.awaitCopy(`"users": 2`, fmt.Sprintf(`"groups": %d`, len(libraries)))
	second := o.initSecondSite()

	name := startName(t, o.addresses["kafka.example"], first)
	clients := startClients(t, libraries, name.addr, o.authority())
	clients.awaitFlow()
	copied := o.awaitCopyOf(libraries)
	must(t, contains(o.do("--drill", s.readFirst, o.dir), "The drill has passed"))
	o.do("--verify", s.readFirst, o.dir)

	// The link fails first, so each producer has acknowledged records that the copy lacks.
	must(t, system.Pause(copier.Process))
	clients.awaitFlow()
	o.failOver(first, second)
	must(t, system.Continue(copier.Process))

	name.moveTo(second)
	clients.follow()
	second.awaitMembers(libraries)
	defer context.AfterFunc(within(t), func() { _ = copier.Process.Kill() })() // it may have ended just then
	if err := copier.Wait(); copier.ProcessState.ExitCode() != 1 {
		t.Errorf("the copier of a promoted copy: expected exit code 1, found %v", err)
	}

	exported := o.oldSiteReturns(first, second)
	o.goBack(first)
	name.moveTo(first)
	second.stop()
	o.standByAgain(second, clients.follow)

	clients.finish(copied, exported, first.records)
	if found := first.rules(); found != rules {
		t.Errorf("users, ACLs and quotas: expected\n%s\nfound\n%s", rules, found)
	}
	run(t, "restore", "--from", s.readFirst, "--dry-run")
}

// prepareFor makes the clients' user, their topic, and a group for each library that is to read it from the start.
func (c *cluster) prepareFor(libraries []*library) {
	password := filepath.Join(c.o.dir, "password")
	must(c.o.T, os.WriteFile(password, []byte(clientPassword), 0o600))
	c.admin("user", "add", clientUser, "--new-password-file", password)
	c.admin("acl", "allow", clientUser, "all", "--topic", topic, "--group", "*")
	c.admin("quota", "set", "user="+clientUser, "producer_byte_rate=10MiB")

	c.admin("topic", "create", topic, "--partitions", "6")
	must(c.o.T, c.publish(oldestValue, "--partition", "0"))
	for _, l := range libraries {
		c.admin("group", "reset-offsets", l.driver, "--topic", topic, "--to-earliest")
	}
}

// awaitMembers waits until each library's consumer has joined its group at this site, which began without members.
// Records alone prove too little: a consumer that has lost its coordinator gets them until its session ends.
func (c *cluster) awaitMembers(libraries []*library) {
	for _, l := range libraries {
		must(c.o.T, faults.Until(within(c.o.T), l.driver+" has reached its coordinator", func() error {
			var described []struct{ Members []json.RawMessage }
			out, err := c.asAdmin("group", "describe", l.driver, "-o", "json").Output()
			if err := errors.Join(err, json.Unmarshal(out, &described)); err != nil || len(described) == 1 && len(described[0].Members) > 0 {
				return err
			}
			return errors.New("the group has no members")
		}))
	}
}

// awaitCopy waits until the report of a drill has some words.
func (o *operator) awaitCopy(words ...string) {
	ctx := within(o.T)
	must(o.T, faults.Until(ctx, "the copy has all users and groups", func() error {
		said, err := processes.Command(ctx, binary, "promote", "--store", o.stores.readSecond, "--drill", "--sample", "-o", "json")
		return errors.Join(err, contains(said, words...))
	}))
}

// awaitCopyOf waits until the copy has a record of each library, and returns all that it has.
func (o *operator) awaitCopyOf(libraries []*library) (records string) {
	var wanted []string
	for _, l := range libraries {
		wanted = append(wanted, " "+l.value(0)+"\n")
	}

	ctx := within(o.T)
	must(o.T, faults.Until(ctx, "the copy has records of all libraries", func() error {
		// Standard error is left out: it has a note if the newest records are still on their way.
		out, err := exec.CommandContext(ctx, binary, "replay", topic, "--store", o.stores.readSecond, "--quiet", "--format", placeFormat).Output()
		records = string(out)
		return errors.Join(err, contains(records, wanted...))
	}))
	return records
}

// initSecondSite starts brokers that wait on the copy.
func (o *operator) initSecondSite() *cluster {
	o.do("--second-site", o.stores.readFirst, o.dir)
	o.do("a1.example+", o.stores.readFirst, o.dir)
	o.do("b1.example+", o.stores.readFirst, o.dir)

	second := o.cluster("b")
	second.hurry()
	second.standBy()
	return second
}

func (o *operator) failOver(first, second *cluster) {
	for _, b := range first.brokers {
		must(o.T, b.Kill())
	}

	began := time.Now()
	promoted := o.do("promote --config broker.yaml\n", o.stores.readFirst, second.dir(0))
	if !regexp.MustCompile(`each partition skips 1\d{3}000000\n`).MatchString(promoted) {
		o.Fatalf("expected a skip of a billion, and a million for each second, found:\n%s", promoted)
	}

	second.awaitReady()
	must(o.T, second.publish(promotedValue))
	o.Logf("from promote to the first acknowledgement: %v", time.Since(began))

	// The last offsets reach back beyond those that were skipped.
	last := second.admin("consume", topic, "--from", "-1000000", "--until-end", "--quiet", "--partition", "0", "--format", `%o\n`)
	if !strings.HasPrefix(last, "0\n") {
		o.Errorf("the last million of a short partition: expected offset 0 first, found %.40q", last)
	}
}

// oldSiteReturns starts the lost brokers, which must refuse writes, and returns the values that only they had.
func (o *operator) oldSiteReturns(old, promoted *cluster) (values []string) {
	t, s := o.T, o.stores
	old.start()
	old.awaitReadiness(http.StatusServiceUnavailable, "was promoted")
	must(t, contains(fmt.Sprint(old.publish("refused")), "was promoted"))

	old.awaitUploads(open(t, s.readFirst))
	must(t, contains(o.do(`--old-store "$FROM"`, s.writeFirst, promoted.dir(0)), "The old site is fenced"))
	o.do("--missing-from", s.readFirst, o.dir)
	old.stop()

	export, err := os.ReadFile(filepath.Join(o.dir, topic+".json"))
	must(t, err)
	for line := range strings.Lines(string(export)) {
		var record struct{ Value string }
		must(t, json.Unmarshal([]byte(line), &record))
		values = append(values, record.Value)
	}
	return values
}

func (o *operator) goBack(old *cluster) {
	old.emptyDataDirectories()
	o.do("--discard-old-records", o.stores.writeFirst, old.dir(0))
	must(o.T, contains(o.do("--planned", o.stores.writeFirst, old.dir(0)), "nothing was lost"))

	old.start()
	old.awaitReady()
}

// standByAgain makes a replaced site the second one again. The copier takes seconds, so something else is done meanwhile.
func (o *operator) standByAgain(replaced *cluster, meanwhile func()) {
	ctx, copied := within(o.T), make(chan error, 1)
	go func() {
		_, err := processes.Command(ctx, binary, "store", "copy", "--from", o.stores.readFirst, "--to", o.stores.writeSecond)
		copied <- err
	}()
	meanwhile()
	must(o.T, <-copied)

	replaced.emptyDataDirectories()
	replaced.standBy()
}

// awaitUploads waits until a site's store has all records of its brokers.
func (c *cluster) awaitUploads(store object.Store) {
	t, ctx := c.o.T, within(c.o.T)

	var login cli.Security
	var flags pflag.FlagSet
	login.AddFlags(&flags, "")
	must(t, flags.Set("command-config", c.o.login()))
	options, err := login.KafkaOptions()
	must(t, err)

	admin, err := kadm.NewOptClient(append(options, kgo.SeedBrokers(c.bootstrap()), kgo.MetadataMinAge(20*time.Millisecond))...)
	must(t, err)
	defer admin.Close()

	must(t, faults.Until(ctx, "the old site has uploaded everything", func() error {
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
