package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"thermocline/ingest/restore"
	"thermocline/localstack/ports"
	"thermocline/tiering/object/memory"
)

// beforeClosing returns what a planned promotion with a file says, and why it refuses, before it closes the old site.
func beforeClosing(t *testing.T, file string) (said string, _ error) {
	var p promoting
	p.file = file

	say := func(format string, args ...any) { said += fmt.Sprintf(format, args...) }
	err := p.checkSiteCanStart(t.Context(), &restore.Promotion{Copy: memory.New(memory.Options{}), Say: say})
	return said, err
}

func TestABrokerThatHasTheDataOfAReplacedSiteIsNamed(t *testing.T) {
	peer, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	file := filepath.Join(dir, "broker.yaml")
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(when string, refused, named bool) {
		said, err := beforeClosing(t, file)
		if (err != nil) != refused || strings.Contains(fmt.Sprint(said, err), "has the data of broker 1") != named {
			t.Errorf("%s: expected a refusal: %t, and the broker's name: %t, found %q and %v", when, refused, named, said, err)
		}
	}

	write("broker.yaml", fmt.Sprintf("node.id: 1\ndata.dir: %s\nstore.url: file:///here\netcd.initial.cluster: 1=http://%s\n", dir, peer.Addr()))
	expect("with an empty directory", false, false)

	write("identity.json", `{"version":1,"replica":"0000000100000001","node_id":1,"cluster_id":"c","log":true}`)
	write("store-url", "file:///there\n")
	expect("on a machine of the other site", false, false)

	write("store-url", "file:///here\n")
	expect("with its former data", true, true)

	if err := peer.Close(); err != nil {
		t.Fatal(err)
	}
	expect("once it is stopped", false, true)
}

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

	if _, err := beforeClosing(t, file); err != nil {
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

		if _, err := beforeClosing(t, file); (err == nil) != (absent == "") || !strings.Contains(fmt.Sprint(err), absent) {
			t.Errorf("with %d running: expected the absent brokers %q, found %v", i+1, absent, err)
		}
	}
}
