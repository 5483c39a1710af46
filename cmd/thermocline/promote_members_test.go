package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"thermocline/localstack/ports"
)

func TestASecondSiteOfWhichOnlySomeBrokersRunIsNamed(t *testing.T) {
	first, err := ports.Take(2)
	if err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(t.TempDir(), "broker.yaml")
	members := fmt.Sprintf("etcd.initial.cluster: 101=http://127.0.0.1:%d,102=http://127.0.0.1:%d\n", first, first+1)
	if err := os.WriteFile(file, []byte(members), 0o600); err != nil {
		t.Fatal(err)
	}

	if err := checkStandbys(t.Context(), file); err != nil {
		t.Errorf("with no broker running: expected no error, found %v", err)
	}

	for i, absent := range []string{"[102]", ""} {
		listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", fmt.Sprint("127.0.0.1:", first+i))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := listener.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
				t.Error(err)
			}
		})

		if err := checkStandbys(t.Context(), file); (err == nil) != (absent == "") || !strings.Contains(fmt.Sprint(err), absent) {
			t.Errorf("with %d running: expected the absent brokers %q, found %v", i+1, absent, err)
		}
	}
}
