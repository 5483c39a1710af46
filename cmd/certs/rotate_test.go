package certs

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"thermocline/cmd/config"
)

func runCerts(dir string, args ...string) error {
	cmd := Command()
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	cmd.SetArgs(append(args, "--dir", dir))
	return cmd.Execute()
}

func expectRemark(t *testing.T, k *Keeper, want string) {
	t.Helper()
	k.look()
	if said := fmt.Sprint(k.Remarks()); !strings.Contains(said, want) {
		t.Errorf("expected the remark %q, found %s", want, said)
	}
}

// Broker 1 gets the files of each step before broker 2, and they accept each other throughout.
func TestTheAuthorityChangesWithoutAStop(t *testing.T) {
	d := must(Init(t.TempDir(), DefaultValidity, "b1", "b2"))
	formerBroker := must(d.authority.Broker(day, "b2"))
	start := func(i int) *Keeper {
		return open(t, "node.id", fmt.Sprint(i+1), "certs.dir", d.BrokerDir(fmt.Sprint("b", i+1)))
	}
	brokers := []*Keeper{start(0), start(1)}

	step := func(name, remark string) {
		t.Helper()
		for range 2 { // a step may be repeated
			must(0, runCerts(d.Path, "authority", name))
		}
		for _, k := range brokers {
			expectRemark(t, k, remark)
			for i := range brokers {
				if _, _, err := meet(brokers[i].ForBrokers(), brokers[1-i].ToBrokers()); err != nil {
					t.Errorf("after %s: %v", name, err)
				}
			}
		}

		trusted := asProperty(must(os.ReadFile(filepath.Join(d.Path, config.AuthorityFile))))
		if admin := must(os.ReadFile(filepath.Join(d.Path, AdminFile))); !bytes.HasSuffix(admin, []byte("="+trusted+"\n")) {
			t.Errorf("after %s: %s has other authorities than ca.pem", name, AdminFile)
		}
	}
	refused := func(name, want string) {
		t.Helper()
		if err := runCerts(d.Path, "authority", name); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: expected %q, found %v", name, want, err)
		}
	}

	refused("switch", "authority add")
	step("add", "restart this broker")
	brokers = []*Keeper{start(0), start(1)}

	must(0, runCerts(d.Path, "broker", "b3"))
	if added := must(os.ReadFile(filepath.Join(d.BrokerDir("b3"), config.AuthorityFile))); len(must(certificates(string(added)))) != 2 {
		t.Error("expected a broker that is added meanwhile to trust both authorities")
	}

	refused("retire", "authority switch")
	step("switch", "[]")
	refused("add", "authority retire")
	step("retire", "[]")

	if _, _, err := meet(brokers[0].ForBrokers(), showing(formerBroker)); err == nil {
		t.Error("a certificate of the retired authority is accepted")
	}
}

func TestACertificateThatWouldLockTheBrokerOutIsRefused(t *testing.T) {
	d := must(Init(t.TempDir(), DefaultValidity, "b1"))
	file := filepath.Join(d.BrokerDir("b1"), config.BrokerFile)
	first := must(os.ReadFile(file))
	embedded := open(t, "certs.dir", d.BrokerDir("b1"))
	external := open(t, "certs.dir", d.BrokerDir("b1"), "etcd.initial.cluster", "", "etcd.endpoints", "https://etcd:2379")
	lone := open(t, "certs.dir", d.BrokerDir("b1"), "etcd.initial.cluster", "1=http://b1:1", "cluster.brokers", "1", "shard.replicas", "1")
	inUse := func(k *Keeper) []byte {
		pair, _, _ := k.EtcdFiles()
		return must(os.ReadFile(pair))
	}

	must(0, write(file, must(d.authority.Broker(DefaultValidity, "elsewhere")), secret))
	expectRemark(t, embedded, "must name its host")

	must(0, write(file, first, secret))
	must(0, runCerts(d.Path, "authority", "add"))
	must(0, runCerts(d.Path, "authority", "switch"))
	expectRemark(t, embedded, "Put the previous certificate back")
	expectRemark(t, external, "[]")
	expectRemark(t, lone, "[]")

	if !bytes.Equal(inUse(embedded), first) || bytes.Equal(inUse(external), first) {
		t.Error("expected the new certificate to be refused with an embedded etcd, and only then")
	}
}
