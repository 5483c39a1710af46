//go:build kafkatools

package faults_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"thermocline/localstack/faults"
	"thermocline/localstack/kafka"
	"thermocline/localstack/ports"
	"thermocline/wal/vfs/system"
)

// kdcSettings are both krb5.conf and kdc.conf. A ticket is good for 10 s, and for 5 s more by the allowed skew.
const kdcSettings = `[libdefaults]
default_realm = MOVING.TEST
dns_lookup_kdc = false
dns_lookup_realm = false
clockskew = 5
[realms]
MOVING.TEST = {
  kdc = ADDRESS
  kdc_listen = ADDRESS
  kdc_tcp_listen = ADDRESS
  database_name = DIR/principals
  key_stash_file = DIR/stash
  max_life = 10s
  max_renewable_life = 1h
  default_principal_flags = +preauth
}
[logging]
default = FILE:DIR/kdc.log
`

// kdc is MIT's key distribution center, on loopback and with files of its own.
type kdc struct {
	t            *testing.T
	ctx          context.Context
	dir, address string
	process      *exec.Cmd
}

// startKDC also sets the environment, which the mirror inherits.
func startKDC(t *testing.T, ctx context.Context) *kdc {
	port, err := ports.Take(1)
	must(t, err)
	k := &kdc{t: t, ctx: ctx, dir: t.TempDir(), address: fmt.Sprint("127.0.0.1:", port)}

	conf := k.write("krb5.conf", strings.NewReplacer("ADDRESS", k.address, "DIR", k.dir).Replace(kdcSettings))
	t.Setenv("KRB5_CONFIG", conf)
	t.Setenv("KRB5_KDC_PROFILE", conf)
	t.Setenv("KRB5CCNAME", "FILE:"+k.path("cache"))
	t.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin")

	k.run("kdb5_util", "create", "-s", "-P", "master password")
	k.start()
	t.Cleanup(k.stop)
	return k
}

func (k *kdc) path(name string) string { return filepath.Join(k.dir, name) }

func (k *kdc) write(name, text string) string {
	must(k.t, os.WriteFile(k.path(name), []byte(text), 0o600))
	return k.path(name)
}

func (k *kdc) run(tool string, args ...string) {
	k.t.Helper()
	if out, err := exec.CommandContext(k.ctx, tool, args...).CombinedOutput(); err != nil {
		k.t.Fatalf("%s %q (Debian: apt-get install krb5-kdc krb5-admin-server krb5-user): %v\n%s", tool, args, err, out)
	}
}

func (k *kdc) start(flags ...string) {
	k.process = exec.Command("krb5kdc", append(flags, "-n")...)
	k.process.SysProcAttr = system.Child(false)
	must(k.t, k.process.Start())

	must(k.t, faults.Until(k.ctx, "the KDC listens", func() error {
		conn, err := net.Dial("tcp", k.address)
		if err != nil {
			return err
		}
		return conn.Close()
	}))
}

func (k *kdc) stop() {
	_ = k.process.Process.Kill() // it may have ended
	_ = k.process.Wait()
}

// add makes a principal, and returns its keytab.
func (k *kdc) add(principal string) string {
	k.run("kadmin.local", "addprinc", "-randkey", principal)
	return k.rotate(principal, filepath.Base(principal)+".keytab")
}

// rotate gives a principal new keys, and adds them to a keytab.
func (k *kdc) rotate(principal, keytab string) string {
	k.run("kadmin.local", "ktadd", "-k", k.path(keytab), principal)
	return k.path(keytab)
}

// awaitTickets waits until the KDC has given a principal n more ticket-granting tickets, new or renewed.
func (k *kdc) awaitTickets(principal string, n int) {
	issue := regexp.MustCompile(`ISSUE: .* ` + principal + `@MOVING.TEST for krbtgt/`)
	issued := func() int {
		log, err := os.ReadFile(k.path("kdc.log"))
		must(k.t, err)
		return len(issue.FindAll(log, -1))
	}

	before := issued()
	must(k.t, faults.Until(k.ctx, "tickets are renewed", func() error {
		if more := issued() - before; more < n {
			return fmt.Errorf("%s has got %d of %d", principal, more, n)
		}
		return nil
	}))
}

func krb5Module(options string) string {
	return "com.sun.security.auth.module.Krb5LoginModule required " + options + ";"
}

// javaLogin is a properties file of Java's clients.
func javaLogin(service, options string) string {
	return "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=GSSAPI\nsasl.kerberos.service.name=" + service + "\nsasl.jaas.config=" + krb5Module(options)
}

func withKeytab(keytab, principal string) string {
	return fmt.Sprintf("useKeyTab=true storeKey=true keyTab=%q principal=%q", keytab, principal+"@MOVING.TEST")
}

// kerberized is a migration whose source has a listener with Kerberos too.
type kerberized struct {
	*migration
	kdc      *kdc
	listener string
}

// as gives the flags of a mirror that logs in with these properties. The ACLs would lock it out of the target.
func (m *kerberized) as(properties string, flags ...string) []string {
	file := filepath.Join(m.t.TempDir(), "client.properties")
	must(m.t, os.WriteFile(file, []byte(properties), 0o644))
	return append(flags, "--acls=false", "--from", m.listener, "--from-command-config", file)
}

func (m *kerberized) refused(properties, says string) {
	m.t.Helper()
	out, err := m.mirror(m.ctx, m.as(properties, "--once")...)
	if err == nil || !strings.Contains(out, says) {
		m.t.Fatalf("expected %q, found: %s", says, out)
	}
	m.t.Log(out)
}

// arrives writes a record to each topic in the source, and waits for its copy.
func (m *kerberized) arrives(topics ...string) {
	for _, topic := range topics {
		must(m.t, m.send(m.client(m.from), topic, 1))
		theirs, err := m.source.ListEndOffsets(m.ctx, topic)
		must(m.t, err)

		must(m.t, faults.Until(m.ctx, topic+" is copied", func() error {
			ours, err := m.target.ListEndOffsets(m.ctx, topic)
			if end, _ := ours.Lookup(topic, 0); err == nil && end.Offset != theirs[topic][0].Offset {
				err = fmt.Errorf("it ends at %d", end.Offset)
			}
			return err
		}))
	}
}

// outlastsItsTickets has a mirror with a keytab and one with a ticket cache run for longer than a ticket is good.
func (m *kerberized) outlastsItsTickets(keytab string) {
	m.kdc.run("kinit", "-r", "1h", "-k", "-t", m.kdc.add("person"), "person")
	running, stop := context.WithCancel(m.ctx)
	defer stop()
	said := make(chan string, 2)
	for topic, options := range map[string]string{"by-keytab": withKeytab(keytab, "mover"), "by-cache": "useTicketCache=true"} {
		m.create(topic, 1)
		flags := m.as(javaLogin("kafka", options), "--topics", topic)
		go func() {
			out, _ := m.mirror(running, flags...) // it is killed
			said <- out
		}()
	}
	m.arrives("by-keytab", "by-cache")

	m.kdc.rotate("mover", filepath.Base(keytab))
	m.kdc.awaitTickets("person", 5)
	m.arrives("by-keytab", "by-cache")

	// An outage that outlasts the tickets ends neither mirror. The cache's needs a new kinit then.
	m.kdc.stop()
	outage, over := context.WithTimeout(m.ctx, 15*time.Second)
	defer over()
	<-outage.Done()
	m.kdc.start()
	m.kdc.run("kinit", "-k", "-t", m.kdc.path("person.keytab"), "person")
	m.arrives("by-keytab", "by-cache")

	stop()
	out := <-said + <-said
	if !strings.Contains(out, "no KDC answers") || !strings.Contains(out, "has expired: run kinit") {
		m.t.Errorf("the mirrors do not name the outage:\n%s", out)
	}
	m.t.Log(out)
}

// saysWhatToDo makes each mistake in turn.
func (m *kerberized) saysWhatToDo(keytab string) {
	k, good := m.kdc, javaLogin("kafka", withKeytab(keytab, "mover"))

	stale := k.add("stale")
	k.rotate("stale", "newer.keytab")
	m.refused(javaLogin("kafka", withKeytab(stale, "stale")), "does not have the key that the KDC has for stale@MOVING.TEST")
	m.refused(javaLogin("kafka", withKeytab(stale, "mover")), `has no key of mover@MOVING.TEST, only of ["stale@MOVING.TEST"]`)
	k.run("kadmin.local", "delprinc", "stale")
	m.refused(javaLogin("kafka", withKeytab(stale, "stale")), "does not know stale@MOVING.TEST")

	m.refused(javaLogin("kafak", withKeytab(keytab, "mover")), "does not know the service principal kafak/localhost")
	k.run("kadmin.local", "addprinc", "-randkey", "web/localhost")
	m.refused(javaLogin("web", withKeytab(keytab, "mover")), "refuses the Kerberos ticket")

	must(m.t, system.Pause(k.process.Process))
	m.refused(good, "names it for the realm ("+k.address+": i/o timeout)")
	k.stop()
	m.refused(good, "names it for the realm ("+k.address+": connect: connection refused)")

	k.start("-T", "3600") // its clock is an hour ahead
	m.refused(good, "clocks of this machine and of the KDC")
	k.stop()
	k.start()
}

// TestMovingInFromKafkaWithKerberos has a source that asks for a new ticket every three seconds,
// and gives the mirror's users the documented rights, but for those to quotas.
func TestMovingInFromKafkaWithKerberos(t *testing.T) {
	cache, err := os.UserCacheDir()
	must(t, err)
	libs, err := kafka.Jars(t.Context(), filepath.Join(cache, "thermocline"))
	must(t, err)
	to, ctx := singleBroker(t)
	k := startKDC(t, ctx)

	from, err := kafka.Start(ctx, kafka.Options{
		Libs: libs, Dir: t.TempDir(), Nodes: 1, Heap: "400m", Quick: true, Listeners: []string{"SASL_PLAINTEXT"},
		JavaFlags: []string{"-Djava.security.krb5.conf=" + k.path("krb5.conf")},
		Settings: map[string]string{
			"sasl.kerberos.service.name": "kafka", "connections.max.reauth.ms": "3000", "offsets.topic.num.partitions": "1",
			"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS",

			"listener.name.sasl_plaintext.gssapi.sasl.jaas.config": krb5Module("isInitiator=false " + withKeytab(k.add("kafka/localhost"), "kafka/localhost")),
		},
	})
	must(t, err)
	defer func() { must(t, from.Close()) }()
	m := &kerberized{newMigration(t, ctx, from.Bootstrap(), to), k, from.BootstrapOf("SASL_PLAINTEXT")[0]}

	for _, rule := range []*kadm.ACLBuilder{
		kadm.NewACLs().Topics("*").Operations(kadm.OpRead, kadm.OpDescribeConfigs),
		kadm.NewACLs().Groups("*").Clusters().Operations(kadm.OpDescribe),
	} {
		_, err := m.source.CreateACLs(ctx, rule.Allow("User:mover", "User:person").AllowHosts("*").ResourcePatternType(kadm.ACLPatternLiteral))
		must(t, err)
	}

	keytab := k.add("mover")
	m.outlastsItsTickets(keytab)
	m.saysWhatToDo(keytab)

	// This keytab's only encryption type is one that the KDC's own keys do not have.
	k.run("kadmin.local", "ktadd", "-k", k.path("sha2.keytab"), "-e", "aes256-sha2:normal", "mover")
	librdkafka := "security.protocol=sasl_plaintext\nsasl.kerberos.principal=mover\nsasl.kerberos.keytab=" + k.path("sha2.keytab")
	m.succeeds(strings.Join(m.as(librdkafka, "--cut-over", "--quiet-for=0"), " "), "2 topics cut over", "quotas are neither copied nor compared")
	m.same("by-keytab", "by-cache")
}

func TestMovingInFromKafkaWithQuotas(t *testing.T) {
	cache, err := os.UserCacheDir()
	must(t, err)
	libs, err := kafka.Jars(t.Context(), filepath.Join(cache, "thermocline"))
	must(t, err)
	to, ctx := singleBroker(t)

	from, err := kafka.Start(ctx, kafka.Options{Libs: libs, Dir: t.TempDir(), Nodes: 1, Heap: "400m", Quick: true})
	must(t, err)
	defer func() { must(t, from.Close()) }()
	newMigration(t, ctx, from.Bootstrap(), to).movesQuotas()
}
