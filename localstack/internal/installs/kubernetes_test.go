//go:build installs

package installs

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func init() {
	installs["kubernetes"] = install{prepare: prepareKubernetes, test: func(t *testing.T) {
		t.Run("upgraded release", testUpgradedRelease)
		t.Run("new release", testNewRelease)
	}}
}

const (
	kubernetesPage = "docs/kubernetes.md"
	brokersDomain  = "thermocline.default.svc.cluster.local"
	brokerPods     = "pods --selector app.kubernetes.io/name=thermocline"

	// changeValues is followed by the flags of a change.
	changeValues = "helm upgrade thermocline $CHART --reuse-values "
	asChartAdmin = " -b $D --command-config certs/admin.properties"
)

// helmRelease is the chart on a Kubernetes, under load.
type helmRelease struct {
	*kubernetes
	// ledgers has a client that uses the pods' own names, and later one outside Kubernetes.
	ledgers []*ledger
}

// follow runs a command from a section of the manual's page.
func follow(t *testing.T, heading, words string, placeholders ...string) string {
	t.Helper()
	return shell(t, fromPage(t, heading, words, placeholders...))
}

func fromPage(t *testing.T, heading, words string, placeholders ...string) string {
	t.Helper()
	return manual(t, kubernetesPage, "## "+heading).command(t, words, placeholders...)
}

// prepareForChart starts a Kubernetes, and follows the manual up to `helm install`.
func prepareForChart(t *testing.T, nodes ...string) *helmRelease {
	startStore(t)
	r := &helmRelease{kubernetes: startKubernetes(t, nodes...)}

	for variable := range strings.FieldsSeq(fromPage(t, "Install", "CHART=")) {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}

	shell(t, "rm -rf certs")
	follow(t, "Install", "generic store", "ACCESS_KEY=…", "ACCESS_KEY="+storeAccessKey, "SECRET_KEY=…", "SECRET_KEY="+storeSecretKey)
	follow(t, "Install", "certs init")
	follow(t, "Install", "generic certs")

	// The nodes have as many processors as the real machine, which may be too few for a broker and a reader.
	must(t, os.WriteFile(controlDir+"/small.yaml", []byte("resources: {requests: {cpu: 100m, memory: 100Mi}}\n"), 0o644))
	return r
}

// smallRequests goes behind `helm install`.
const smallRequests = " --values " + controlDir + "/small.yaml"

// settle waits until all pods are up to date and the cluster is well. Then it checks the ledgers.
func (r *helmRelease) settle(t *testing.T) {
	t.Helper()
	awaitRollout(t)
	awaitShell(t, fromPage(t, "Install", "thermocline status"))
	r.checkLedgers(t)
}

func (r *helmRelease) checkLedgers(t *testing.T) {
	t.Helper()
	for _, l := range r.ledgers {
		l.check(t)
	}
}

func awaitRollout(t *testing.T) {
	t.Helper()
	follow(t, "Upgrade, or change a setting", "rollout status")
}

func awaitReady(t *testing.T, pods ...string) {
	t.Helper()
	awaitShell(t, "kubectl wait --timeout 30s --for condition=Ready pod "+strings.Join(pods, " "))
}

// processes changes whenever a broker's pod or container is replaced, or is about to be.
func processes(t *testing.T) string {
	t.Helper()
	return field(t, brokerPods, "{range .items[*]}{.metadata.name} {.metadata.deletionTimestamp} {.status.containerStatuses[0].containerID}; {end}")
}

// keepsBrokers runs something that must neither stop a broker nor begin a rollout.
func keepsBrokers(t *testing.T, change func()) {
	t.Helper()
	state := func() string { return processes(t) + field(t, "statefulset thermocline", "{.spec.template}") }

	before := state()
	change()
	if after := state(); after != before {
		t.Fatalf("expected the brokers and their pod template to stay\n%s\nfound\n%s", before, after)
	}
}

// refused wants a command of Helm to fail before it has done anything, and the reason to have these words.
func refused(t *testing.T, command, reason string) {
	t.Helper()
	keepsBrokers(t, func() {
		_, err := try(t, command)
		if err == nil {
			t.Fatalf("expected %q to be refused, found that it has succeeded", command)
		}

		// The error begins with the command, which may have these words too.
		_, said, _ := strings.Cut(err.Error(), "\n")
		if !strings.Contains(said, reason) {
			t.Fatalf("expected a refusal with %q, found: %v", reason, err)
		}
	})
}

// staysOutside fails a test if a client uses an address that only pods could.
type staysOutside struct{ t *testing.T }

func (s staysOutside) OnBrokerConnect(broker kgo.BrokerMetadata, _ time.Duration, _ net.Conn, _ error) {
	if !strings.HasSuffix(broker.Host, "."+outsideDomain) {
		s.t.Errorf("expected a client outside Kubernetes to be given names in %s, found %s", outsideDomain, broker.Host)
	}
}

// outsideClient connects as the manual's table says for one type of Service. Column 0 is NodePort.
func outsideClient(t *testing.T, column int) []kgo.Opt {
	commands := manual(t, kubernetesPage, "## Clients outside Kubernetes").commands
	addresses := slices.DeleteFunc(commands, func(c string) bool { return !strings.HasPrefix(c, "thermocline."+outsideDomain) })

	return append(asAdmin(t, "certs", addresses[column]), kgo.WithHooks(staysOutside{t}))
}

func testUpgradedRelease(t *testing.T) {
	r := prepareForChart(t, "n1", "n2", "n3", "n4")
	shell(t, fromPage(t, "Install", "helm install", "$CHART", made(t, lastReleaseDir, "*.tgz"))+smallRequests)
	awaitRollout(t)

	r.ledgers = append(r.ledgers, startLedger(t, "inside", asAdmin(t, "certs", brokersDomain+":9092")...))
	r.settle(t)

	step(t, "upgrade", r.upgrade)
	step(t, "a misspelt setting", r.misspell)
	step(t, "a change that stops half way", r.stopHalfWay)
	step(t, "switch TLS off", func(t *testing.T) { refused(t, changeValues+"--set certsSecret=", "--cascade=foreground") })
	step(t, "upgrade while a broker is down", r.upgradeWithoutOne)
	step(t, "open node ports", r.openNodePorts)

	r.ledgers = append(r.ledgers, startLedger(t, "outside", outsideClient(t, 0)...))
	step(t, "enlarge the volumes", r.enlargeVolumes)
	step(t, "grow and shrink", r.growAndShrink)
	step(t, "lose a pod and a machine", r.loseMachine)
	step(t, "lose two machines, and recover", r.recoverFromOne)

	for _, l := range r.ledgers {
		l.close(t)
	}
	step(t, "uninstall", r.uninstall)
}

func (r *helmRelease) upgrade(t *testing.T) {
	const oldSettings = "configmap thermocline --ignore-not-found"
	before := field(t, oldSettings, "{.data}")

	follow(t, "Upgrade, or change a setting", "helm upgrade")
	if after := field(t, oldSettings, "{.data}"); after != before {
		t.Errorf("expected the old pods to keep the settings %s, found %s", before, after)
	}
	r.settle(t)

	want := shell(t, "thermocline --version")
	for n := 1; n <= 3; n++ {
		if found := shell(t, fmt.Sprintf("kubectl exec thermocline-%d -- thermocline --version", n)); found != want {
			t.Errorf("expected %q in pod %d, found %q", want, n, found)
		}
	}
}

func lastRevision(t *testing.T) string {
	return strings.TrimSpace(shell(t, "helm history thermocline --max 1 | awk 'END { print $1 }'"))
}

func (r *helmRelease) misspell(t *testing.T) {
	const typo = `--set-json 'settings={"log.retention.hour":72}'`
	good := lastRevision(t)
	refused(t, changeValues+typo, "did you mean log.retention.hours?")

	// Without the check it stops the first pod of the rollout. The others must still be able to restart.
	shell(t, changeValues+"--no-hooks "+typo)
	awaitShell(t, "kubectl logs thermocline-3 | grep 'log.retention.hour is not a setting'")

	r.crash(t, "thermocline-1")
	awaitShell(t, "kubectl wait pod thermocline-1 --for jsonpath='{.status.containerStatuses[0].restartCount}'=1")
	r.checkLedgers(t)

	refused(t, "helm rollback thermocline", "did you mean log.retention.hours?")
	follow(t, "Upgrade, or change a setting", "helm rollback", "REVISION", good)
	r.settle(t)
}

// stopHalfWay makes a change that suits pod 3, but not pod 2. The way back begins with pod 3, which must outlast pod 2's absence.
func (r *helmRelease) stopHalfWay(t *testing.T) {
	const heading = "Upgrade, or change a setting"
	good := lastRevision(t)

	shell(t, "kubectl label node "+r.nodeOf(t, "thermocline-3").name+" disk=fast")
	shell(t, changeValues+"--set nodeSelector.disk=fast,stopWaitSeconds=600")
	awaitShell(t, "kubectl wait pod thermocline-2 --for condition=PodScheduled=false")

	follow(t, heading, "helm rollback", "REVISION", good)
	follow(t, heading, "kubectl delete pod", "POD", "thermocline-2")
	r.settle(t)

	// Times in this form sort as text.
	back := field(t, "pod thermocline-2", "{.status.containerStatuses[0].state.running.startedAt}")
	if replaced := field(t, "pod thermocline-3", "{.metadata.creationTimestamp}"); replaced < back {
		t.Errorf("expected pod 3 to stay until broker 2 was back at %s, found it replaced at %s", back, replaced)
	}
}

// evict drains a broker's node, which it returns. The broker stays down, since its volume is there.
func (r *helmRelease) evict(t *testing.T, pod string) (node string) {
	node = r.nodeOf(t, pod).name
	shell(t, "kubectl drain --delete-emptydir-data --pod-selector app.kubernetes.io/name=thermocline "+node)
	awaitShell(t, "kubectl wait pod "+pod+" --for jsonpath='{.status.phase}'=Pending")
	return node
}

func (r *helmRelease) upgradeWithoutOne(t *testing.T) {
	node := r.evict(t, "thermocline-1")
	refused(t, changeValues+"--set podAnnotations.changed=yes", "broker 1 is")
	r.checkLedgers(t)

	// A change that restarts nothing is still possible.
	keepsBrokers(t, func() { shell(t, changeValues+"--set networkPolicy=false") })

	shell(t, "kubectl uncordon "+node)
	r.settle(t)
}

func (r *helmRelease) openNodePorts(t *testing.T) {
	var addresses []string
	for _, m := range r.nodes {
		addresses = append(addresses, m.address())
	}
	for _, host := range []string{"thermocline", "thermocline-1", "thermocline-2", "thermocline-3", "thermocline-4"} {
		r.publish(t, host+"."+outsideDomain, addresses...)
	}

	// A rollout begins with the last pod and waits for it. So that one may be down, and an upgrade can mend it.
	node := r.evict(t, "thermocline-3")
	follow(t, "Clients outside Kubernetes", "type=NodePort")
	shell(t, "kubectl uncordon "+node)
	r.settle(t)

	remedy := fromPage(t, "Upgrade, or change a setting", "kubectl delete service")
	refused(t, changeValues+"--set external.nodePort=32000", remedy)
}

// enlargeVolumes asks for far more than the nodes have, as if the storage had not followed. It is a rolling restart too.
func (r *helmRelease) enlargeVolumes(t *testing.T) {
	const heading, asked = "Enlarge the volumes", "100000"
	refused(t, changeValues+"--set volume.gibibytes="+asked, "--cascade=orphan")

	follow(t, heading, "kubectl patch", "100", asked)
	follow(t, heading, "kubectl delete")
	follow(t, heading, "helm upgrade", "100", asked)
	r.settle(t)

	volume := number(t, r.nodeOf(t, "thermocline-1").shell(t, "df --output=size --block-size=1 "+diskDir+" | tail --lines 1"))
	if limit := metric(t, "thermocline-1."+brokersDomain, "thermocline_wal_limit_bytes"); limit > volume/2 || limit < volume*0.4 {
		t.Errorf("expected the log to take almost half of its volume of %.0f bytes, found a limit of %.0f", volume, limit)
	}
}

func (r *helmRelease) growAndShrink(t *testing.T) {
	const heading = "Add or remove a broker"
	before := processes(t)

	follow(t, heading, "brokers=4")
	awaitShell(t, "thermocline topic describe outside"+asChartAdmin+` | awk '$1 ~ /^[0-9]+$/ && $2 == 4 { leads = 1 } END { exit !leads }'`)
	r.settle(t)
	refused(t, changeValues+"--set brokers=3,podAnnotations.changed=yes", "two brokers at once")

	follow(t, heading, "broker drain")
	follow(t, heading, "brokers=3")
	follow(t, heading, "delete pvc")
	r.settle(t)

	if after := processes(t); after != before {
		t.Errorf("expected the other brokers to stay %s, found %s", before, after)
	}
}

// replace puts an empty machine in the place of one that was destroyed.
func replace(t *testing.T, m *machine) {
	m.powerOn(t)
	join(t, m)
}

func (r *helmRelease) loseMachine(t *testing.T) {
	const heading = "A node is lost"
	shell(t, "kubectl delete pod thermocline-1")
	awaitReady(t, "thermocline-1")
	r.settle(t)

	lost := r.nodeOf(t, "thermocline-2")
	lost.destroy(t)
	r.checkLedgers(t)

	follow(t, heading, "delete node", "NODE", lost.name)
	follow(t, heading, "delete pvc")
	follow(t, heading, "delete pod")
	awaitReady(t, "thermocline-2")
	r.settle(t)

	replace(t, lost)
}

func (r *helmRelease) recoverFromOne(t *testing.T) {
	const heading = "Two brokers are lost"
	lost := []*machine{r.nodeOf(t, "thermocline-1"), r.nodeOf(t, "thermocline-2")}
	for _, m := range lost {
		m.cutPower(t)
	}
	for _, m := range lost {
		m.destroy(t)
		shell(t, "kubectl delete node "+m.name)
	}

	follow(t, heading, "delete statefulset")
	follow(t, heading, "recover.broker=3")
	follow(t, heading, "delete pvc")
	follow(t, heading, "delete pod thermocline-1")
	for _, m := range lost {
		replace(t, m)
	}

	verdict := func() string {
		follow(t, heading, "delete pod thermocline-3")
		return awaitShell(t, fromPage(t, heading, "kubectl logs")+" | grep --extended-regexp 'Done|Nothing was changed'")
	}
	said := verdict()
	if advice := lostBy.FindString(said); advice != "" {
		follow(t, heading, "TIME", "TIME", advice[len("--lost-by="):])
		said = verdict()
	}
	if !strings.Contains(said, "Done") {
		t.Fatalf("expected the recovery to be done, found: %s", said)
	}
	r.checkLedgers(t)

	follow(t, heading, "recover.broker=0")
	follow(t, heading, "delete pod thermocline-1 thermocline-2 --wait")
	awaitReady(t, "thermocline-1", "thermocline-2")
	awaitShell(t, fromPage(t, "Install", "thermocline status"))

	follow(t, heading, "updateStrategy=RollingUpdate")
	r.settle(t)
}

// uninstall wants nothing left but volumes and Secrets, and a new installation to go on with those.
func (r *helmRelease) uninstall(t *testing.T) {
	shell(t, "helm get values thermocline --output yaml >"+controlDir+"/values.yaml")
	follow(t, "Uninstall", "helm uninstall")

	eventually(t, "the release's objects are gone", func() error {
		left := shell(t, "kubectl get all,configmap,pdb,networkpolicy --selector app.kubernetes.io/instance=thermocline --output name")
		if left != "" {
			return fmt.Errorf("found %s", left)
		}
		return nil
	})

	shell(t, "helm install thermocline $CHART --values "+filepath.Join(controlDir, "values.yaml"))
	awaitRollout(t)
	for _, l := range r.ledgers {
		l.reread(t)
	}
}
