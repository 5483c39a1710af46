//go:build packages

package packages

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
)

func TestLintian(t *testing.T) {
	run(t, "lintian", "--allow-root", "--fail-on=error,warning", made(t, "*.deb"))
}

// installed is what either package must leave. Many containers have dpkg leave man pages out.
const (
	unit      = "/usr/lib/systemd/system/thermocline.service"
	copyUnit  = "/usr/lib/systemd/system/thermocline-copy.service"
	dpkg      = "dpkg --path-include='*' -i /thermocline.deb"
	installed = `
		test "$(stat -c '%U:%G %a' /var/lib/thermocline /etc/thermocline | xargs)" = "thermocline:thermocline 750 root:thermocline 750"
		test -z "$(systemd-analyze verify ` + unit + ` 2>&1 | grep thermocline | tee /proc/$$/fd/2)"
		test -z "$(systemd-analyze verify ` + copyUnit + ` 2>&1 | grep thermocline | tee /proc/$$/fd/2)"
		systemd-analyze security --offline=true --threshold=25 ` + copyUnit + ` >/dev/null
		systemd-analyze security --offline=true --threshold=25 ` + unit + ` >/dev/null
		man thermocline-mirror | grep -e --cut-over
		man thermocline.yaml | grep store.url
		source /usr/share/bash-completion/completions/thermocline; complete -p thermocline
		thermocline config show --config /usr/share/thermocline/broker.yaml >/dev/null`
)

// startUnit does what the unit says, but for its sandbox.
func (m *machine) startUnit() (stop func()) {
	return m.start("/bin/bash", "-ec", `of() { sed -n "s/^$1=-\?//p" `+unit+`; }
		cd $(of WorkingDirectory); umask $(of UMask)
		exec setpriv --reuid $(of User) --regid $(of Group) --clear-groups --no-new-privs --pdeathsig keep $(of ExecStart)`)
}

// TestThreeMachines installs, sets up, upgrades and removes as the README says.
func TestThreeMachines(t *testing.T) {
	all := machines(t, "/", "b1", "b2", "b3", "store")
	for _, m := range all {
		run(t, "cp", made(t, "*.deb"), m.root+"/thermocline.deb")
		m.shell(dpkg)
	}
	all["store"].start(storeCommand...)
	b1 := all["b1"]
	b1.shell(installed)
	t.Log(b1.shell(strings.Join(storeKeys, " ") + " thermocline init /cluster --hosts b1,b2,b3 --store " + storeURL))
	stop := map[string]func(){}
	for _, name := range []string{"b1", "b2", "b3"} {
		run(t, "cp", "-r", b1.root+"/cluster/brokers/"+name, all[name].root+"/mine")
		all[name].shell("install -m 640 -g thermocline /mine/* /etc/thermocline/; thermocline doctor --config /etc/thermocline/broker.yaml")
		stop[name] = all[name].startUnit()
	}
	admin := []string{"-b=b1,b2", "--command-config=/cluster/admin.properties"}
	b1.serves(admin...)
	if out, err := b1.try(thermocline, "topic", "list", "-b=b1", "--tls-ca=/cluster/ca.pem"); err == nil {
		t.Errorf("a stranger is served: %s", out)
	}

	all["b2"].shell(dpkg)
	stop["b2"]()
	all["b2"].startUnit()
	stop["b3"]()
	all["b3"].shell("dpkg --purge thermocline; test ! -e " + thermocline + "; ls /var/lib/thermocline/wal /etc/thermocline/broker.yaml")
	b1.serves(admin...)
}

func TestRPM(t *testing.T) {
	m := machines(t, "/", "b1")["b1"]
	run(t, "cp", made(t, "*.rpm"), m.root+"/thermocline.rpm")
	m.shell("rpm --install --nodeps /thermocline.rpm; rpm --verify --nodeps thermocline") // this machine's packages are not rpm's
	m.shell(installed)
	m.shell("rpm --erase thermocline; test ! -e /usr/share/thermocline; test -d /var/lib/thermocline")
}

// TestReproducible builds again: from another place, with other modes, later, and without a network.
func TestReproducible(t *testing.T) {
	sums := made(t, "SHA256SUMS")
	run(t, "bash", "-ec", `cd ../..; export SOURCE_DATE_EPOCH=$(tar -tv --full-time -f dist/*.tgz | awk '{print $4, $5}' | sort -u | date -f - +%s)
		export COMMIT=$(dist/thermocline-*-linux-$(go env GOARCH) version | awk '$1 == "commit" {print $2}')
		umask 077; git ls-files -co --exclude-standard | tar -c -T - | tar -x -m --no-same-permissions -C "$0"
		TZ=Asia/Tokyo GOPROXY=off make -C "$0" packages; cd "$0/dist"; sha256sum --check "$1"`, t.TempDir(), sums)
}

func TestBillOfMaterials(t *testing.T) {
	path := made(t, "*.cdx.json")
	var bill struct {
		Components []struct{ Name, Version string }
	}
	must(t, json.Unmarshal([]byte(run(t, "cat", path)), &bill))
	linked := run(t, "go", "version", "-m", strings.TrimSuffix(path, ".cdx.json"))
	for _, c := range bill.Components {
		linked = strings.Replace(linked, "\tdep\t"+c.Name+"\t"+c.Version, "", 1)
	}
	if strings.Contains(linked, "\tdep\t") {
		t.Errorf("%s lacks modules:\n%s", filepath.Base(path), linked)
	}
}
