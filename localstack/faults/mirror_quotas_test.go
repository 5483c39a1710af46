package faults_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
)

// tool runs a command of thermocline against one of the clusters.
func (m *migration) tool(at []string, line string) string {
	m.t.Helper()
	out, err := faults.CLI(m.ctx, binary, append(strings.Fields(line), "-b", strings.Join(at, ","))...)
	must(m.t, err)
	return out
}

// succeeds runs the mirror, which is to say each of these.
func (m *migration) succeeds(flags string, says ...string) {
	m.t.Helper()
	out, err := m.mirror(m.ctx, strings.Fields(flags)...)
	must(m.t, err)
	for _, s := range says {
		if !strings.Contains(out, s) {
			m.t.Fatalf("mirror %s: expected %q, found:\n%s", flags, s, out)
		}
	}
}

// hasQuotas checks that a cluster has these quotas, and no others. Kafka's brokers hear of a change a moment after its answer.
func (m *migration) hasQuotas(at []string, want ...string) {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.ctx, 20*time.Second)
	defer cancel()

	must(m.t, faults.Until(ctx, "the quotas are as expected", func() error {
		var listed []struct {
			Entity, Quota string
			Value         float64
		}
		must(m.t, json.Unmarshal([]byte(m.tool(at, "quota list --output json")), &listed))

		var found []string
		for _, q := range listed {
			found = append(found, fmt.Sprintf("%s %s=%v", q.Entity, q.Quota, q.Value))
		}
		if slices.Sort(found); !slices.Equal(found, slices.Sorted(slices.Values(want))) {
			return fmt.Errorf("expected %q, found %q", want, found)
		}
		return nil
	}))
}

// movesQuotas moves the topics first and second, one after the other. At one byte a second, the
// default quota would stop the copy of the second.
func (m *migration) movesQuotas() {
	const (
		shop, importer = "user=shop producer_byte_rate=5000", "client-id=import request_percentage=12.5"
		everybody      = "user=* producer_byte_rate=1"
		addresses      = "ip=* connection_creation_rate=500"
		theirs, ours   = "user=shop consumer_byte_rate=7000", "user=shop consumer_byte_rate=9000"
		onlyOurs       = "user=new consumer_byte_rate=100"
	)
	for _, topic := range []string{"first", "second"} {
		m.create(topic, 1)
		must(m.t, m.send(m.client(m.from), topic, 100))
	}
	inSource := []string{shop, importer, everybody, addresses, theirs}
	for _, q := range inSource {
		m.tool(m.from, "quota set "+q)
	}
	m.hasQuotas(m.from, inSource...)
	m.tool(m.to, "quota set "+ours)
	m.tool(m.to, "quota set "+onlyOurs)

	m.succeeds("--once --topics first --quotas=false")
	m.succeeds("--verify --topics first --quotas=false", "equal")
	m.hasQuotas(m.to, ours, onlyOurs)

	m.succeeds("--once --topics first", "copied the quota "+shop, everybody+" could throttle", theirs+", and the target keeps its 9000", "only the target has the quota "+onlyOurs)
	m.hasQuotas(m.to, shop, importer, ours, onlyOurs)
	m.succeeds("--verify --topics first", "equal", theirs, "thermocline quota delete")
	if out, err := m.mirror(m.ctx, "--verify", "--topics=first", "--quotas"); err == nil || !strings.Contains(out, theirs) {
		m.t.Fatalf("with --quotas: expected a failure that names %s, found:\n%s", theirs, out)
	}

	m.tool(m.to, "quota delete user=shop consumer_byte_rate")
	m.fails("--verify", theirs+": not copied yet")
	m.succeeds("--cut-over --quiet-for=0 --topics first", everybody+" could throttle")
	m.hasQuotas(m.to, shop, importer, theirs, onlyOurs)

	m.succeeds("--once")
	m.succeeds("--verify", "equal", everybody+" could throttle")
	m.succeeds("--cut-over --quiet-for=0", "copied the quota "+everybody)
	m.hasQuotas(m.to, append(inSource, onlyOurs)...)
}

// singleBroker starts a cluster of one broker in which everybody may do what no ACL is about.
func singleBroker(t *testing.T) ([]string, context.Context) {
	settings := map[string]string{
		"cluster.brokers": "1", "shard.replicas": "1", "shards.per.broker": "1", "super.users": "User:admin", "allow.everyone.if.no.acl.found": "true",
	}
	c, ctx := cluster(t, settings, func(o *processes.Options) { o.Brokers = 1 })
	return c.Bootstrap(), ctx
}

func TestMirrorCopiesQuotas(t *testing.T) {
	t.Parallel()
	from, _ := singleBroker(t)
	to, ctx := singleBroker(t)
	newMigration(t, ctx, from, to).movesQuotas()
}

// A script from before quotas were copied has a login without the rights for them.
func TestMirrorWithoutTheRightsForQuotas(t *testing.T) {
	t.Parallel()
	from, _ := singleBroker(t)
	to, ctx := singleBroker(t)
	m := newMigration(t, ctx, from, to)
	m.create("orders", 1)
	m.tool(from, "quota set user=shop producer_byte_rate=5000")

	m.mayAllBut(m.target, kadm.OpAlterConfigs)
	m.succeeds("--once", "quotas are neither copied nor compared", "in the target takes AlterConfigs")
	m.succeeds("--verify", "equal", "in the target takes AlterConfigs")
	if out, err := m.mirror(ctx, "--cut-over", "--quotas"); err == nil || !strings.Contains(out, "in the target takes AlterConfigs") {
		t.Fatalf("with --quotas: expected a refusal, found:\n%s", out)
	}

	m.mayAllBut(m.source, kadm.OpDescribeConfigs)
	m.succeeds("--cut-over --quiet-for=0 --acls=false", "1 topic cut over", "in the source takes Kafka 2.6 or later, and DescribeConfigs")
	m.hasQuotas(to)
}

// mayAllBut takes one right on the cluster from the mirror's user.
func (m *migration) mayAllBut(in *kadm.Client, op kadm.ACLOperation) {
	allow := kadm.NewACLs().Allow("User:ANONYMOUS").AllowHosts("*").Operations(kadm.OpAll)
	deny := kadm.NewACLs().Deny("User:ANONYMOUS").DenyHosts("*").Operations(op)
	for _, rule := range []*kadm.ACLBuilder{allow, deny} {
		created, err := in.CreateACLs(m.ctx, rule.Clusters().ResourcePatternType(kadm.ACLPatternLiteral))
		must(m.t, err)
		must(m.t, created[0].Err)
	}
}
