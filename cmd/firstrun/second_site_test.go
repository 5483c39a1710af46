package firstrun

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"thermocline/cmd/config"
)

func initIn(t *testing.T, dir, flags string) (string, error) {
	var out strings.Builder
	cmd := Command()
	cmd.SilenceUsage = true
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SetArgs(append(strings.Fields(flags), dir, "--store", "file:///var/lib/thermocline/store"))

	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

func TestASecondSiteHasTheFirstOnesAuthority(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	refused := func(flags, want string) {
		t.Helper()
		if _, err := initIn(t, dir, flags); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: expected %q, found %v", flags, want, err)
		}
	}

	refused("--hosts=192.0.2.21 --second-site", "expected the first site's authority")
	if said, err := initIn(t, dir, "--hosts=192.0.2.11"); err != nil {
		t.Fatalf("%v:\n%s", err, said)
	}

	refused("--hosts=192.0.2.21", "with --second-site")
	refused("--hosts=192.0.2.11 --second-site", "exists already")
	refused("--hosts=192.0.2.21 --second-site --plaintext", "leave out --plaintext")
	if said, err := initIn(t, dir, "--hosts=192.0.2.21 --second-site"); err != nil || !strings.Contains(said, "They wait until") {
		t.Fatalf("%v:\n%s", err, said)
	}

	if said, err := initIn(t, dir, "--hosts=192.0.2.31 --second-site"); err != nil {
		t.Fatalf("%v:\n%s", err, said)
	}
	for host, id := range map[string]string{"192.0.2.11": "1", "192.0.2.21": "101", "192.0.2.31": "201"} {
		file, _ := os.ReadFile(filepath.Join(dir, "brokers", host, "broker.yaml"))
		if !bytes.Contains(file, []byte("node.id: "+id+"\n")) || !bytes.Contains(file, []byte("etcd.initial.cluster: "+id+"=")) {
			t.Errorf("%s: expected the id %s, found:\n%s", host, id, file)
		}
	}

	first, _ := os.ReadFile(filepath.Join(dir, "brokers", "192.0.2.11", config.AuthorityFile))
	second, err := os.ReadFile(filepath.Join(dir, "brokers", "192.0.2.21", config.AuthorityFile))
	if err != nil || !bytes.Equal(first, second) {
		t.Errorf("expected one authority at both sites, found two: %v", err)
	}
}

func TestKeysThatTheURLNamesAreTheOnlyOnes(t *testing.T) {
	p := plan{hosts: []string{"b1"}, dataDir: defaultDataDir, store: "minio://store.example:9000/events?credentials=/etc/thermocline/b.keys"}
	p.keys.Access = "of the environment"

	c, err := p.config(settingsDir)
	if err != nil || c.Store() != p.store {
		t.Errorf("expected the store %s, found %s, %v", p.store, c.Store(), err)
	}
}
