package firstrun

import (
	"path/filepath"
	"strings"
	"testing"

	"thermocline/cmd/config"
)

func TestRacksAreWrittenAndChooseTheMembers(t *testing.T) {
	hosts, racks := []string{"127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4"}, []string{"01", "01", "b", "c"}
	args := []string{"--hosts", strings.Join(hosts, ","), "--store", "file://" + t.TempDir(), "--force"} // the ports may be in use here
	dir, said, err := execute(t, "", append(args, "--racks", strings.Join(racks, ","))...)
	if err != nil {
		t.Fatalf("%v:\n%s", err, said)
	}

	const members = "1=http://127.0.0.1:2380,3=http://127.0.0.3:2380,4=http://127.0.0.4:2380"
	for i, host := range hosts {
		c, err := config.Load(filepath.Join(dir, "brokers", host, "broker.yaml"), noEnvironment, nil)
		if err != nil || c.Rack != racks[i] || c.Get("etcd.initial.cluster") != members {
			t.Errorf("%s: found the rack %q and the members %s (%v)", host, c.Rack, c.Get("etcd.initial.cluster"), err)
		}
	}

	for wrong, want := range map[string]string{"a,b": "one for each of the 4 hosts", "a,,b,c": "127.0.0.2 is empty"} {
		_, _, err := execute(t, "", append(args, "--racks", wrong)...)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: expected %q, found %v", wrong, want, err)
		}
	}
}
