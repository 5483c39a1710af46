package faults_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
)

// Once dead brokers have left the metadata, every broker that is asked responds, and their groups are in no response.
func TestGroupsWithoutACoordinatorAreNotLeftOutSilently(t *testing.T) {
	t.Parallel()
	settings := map[string]string{"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"}
	c, ctx := cluster(t, settings, func(o *processes.Options) { o.OwnEtcd = true })
	must(t, faults.CreateTopic(ctx, c, "read", 1, nil))

	survivor := c.Bootstrap()[0]
	adm, err := kadm.NewOptClient(kgo.SeedBrokers(survivor))
	must(t, err)
	defer adm.Close()

	// Like most users, this one may not describe __consumer_offsets.
	deny := exec.CommandContext(ctx, binary, "acl", "deny", "ANONYMOUS", "describe", "--topic", "__consumer_offsets", "-b", survivor)
	if out, err := deny.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	const groups = 12
	offsets := kadm.Offsets{}
	offsets.AddOffset("read", 0, 0, -1)
	for i := range groups {
		must(t, adm.CommitAllOffsets(ctx, fmt.Sprint("reader-", i), offsets))
	}

	list := func() (string, error) {
		out, err := exec.CommandContext(ctx, binary, "group", "list", "-b", survivor).CombinedOutput()
		return string(out), err
	}
	if out, err := list(); err != nil || strings.Count(out, "reader-") != groups {
		t.Fatalf("expected %d groups, found %v\n%s", groups, err, out)
	}

	transactions := func() ([]byte, error) {
		return exec.CommandContext(ctx, binary, "txn", "list", "-b", survivor).CombinedOutput()
	}
	if out, err := transactions(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	must(t, c.Brokers[1].Kill())
	must(t, c.Brokers[2].Kill())
	must(t, faults.Until(ctx, "the dead brokers have left the metadata", func() error {
		brokers, err := adm.ListBrokers(ctx)
		if err == nil && len(brokers) > 1 {
			return fmt.Errorf("it has %d brokers", len(brokers))
		}
		return err
	}))

	out, err := list()
	if err == nil || !strings.Contains(out, "missing") {
		t.Fatalf("expected a failure that tells of missing groups, found %v\n%s", err, out)
	}
	if out, err := transactions(); err == nil || !strings.Contains(string(out), "not every broker has listed") {
		t.Fatalf("expected a failure that tells of missing transactions, found %v\n%s", err, out)
	}
}

func TestALiveTransactionWithAHiddenIDIsNotCalledHanging(t *testing.T) {
	t.Parallel()
	c, ctx := cluster(t, map[string]string{"super.users": "User:admin", "allow.everyone.if.no.acl.found": "true"})
	must(t, faults.CreateTopic(ctx, c, "paid", 1, nil))

	b := c.Bootstrap()[0]
	run := func(line string) (string, error) {
		out, err := exec.CommandContext(ctx, binary, append(strings.Fields(line), "-b", b)...).CombinedOutput()
		return string(out), err
	}

	cl, err := kgo.NewClient(kgo.SeedBrokers(b), kgo.TransactionalID("payments"), kgo.TransactionTimeout(10*time.Minute))
	must(t, err)
	defer cl.Close()
	must(t, cl.BeginTransaction())
	must(t, cl.ProduceSync(ctx, &kgo.Record{Topic: "paid"}).FirstErr())

	const find = "txn find-hanging --older 0s --topic paid"
	if out, err := run(find); err != nil || !strings.Contains(out, "no transaction hangs") {
		t.Fatalf("with all rights: %v\n%s", err, out)
	}

	if out, err := run("acl deny ANONYMOUS describe --transactional-id payments"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	must(t, faults.Until(ctx, "a list leaves the id out", func() error {
		out, err := run("txn list")
		if err != nil || strings.Contains(out, "payments") {
			return fmt.Errorf("found %s (%w)", out, err)
		}
		return nil
	}))

	if out, err := run(find); err == nil || !strings.Contains(out, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED") || strings.Contains(out, "payments") {
		t.Fatalf("expected a refusal that does not name the id, found %v\n%s", err, out)
	}
}
