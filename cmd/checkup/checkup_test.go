package checkup

import (
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/cmd/certs"
	"thermocline/cmd/config"
	"thermocline/cmd/datadir"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal"
	"thermocline/wal/vfs"
)

func want(t *testing.T, found []Finding, level Level, texts ...string) {
	t.Helper()
	var said strings.Builder
	Print(&said, found)
	for _, text := range texts {
		if Worst(found) != level || !strings.Contains(said.String(), text) {
			t.Errorf("expected %v with %q, found\n%s", level, text, &said)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestDisksThatFail(t *testing.T) {
	for errno, remedy := range map[error]string{syscall.EROFS: "read-write", syscall.EIO: "smartctl", syscall.ENOSPC: "make room", syscall.EACCES: "chown"} {
		dir := t.TempDir()
		want(t, disk(t.Context(), vfs.NewFaulty(vfs.OS(dir), vfs.FailNth(2, errno, vfs.OfKind("", vfs.OpWrite, vfs.OpSync))), dir), Problem, remedy)
		if left, _ := os.ReadDir(dir); len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
	}
}

// Past the page cache a slow disk shows in the write, and may have nothing left to do in the sync.
func TestADiskThatIsSlowToWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem(1)
		mem.SetCapacity(1 << 40)
		slow := vfs.NewFaulty(mem, func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite {
				<-time.After(2 * slowSync)
			}
			return nil
		})
		want(t, disk(t.Context(), slow, "data"), Warning, "takes 20ms", "on an SSD", "cannot keep an ack p99 of 10ms")
	})
}

func TestStallsDecideTheLatency(t *testing.T) {
	const ms = time.Millisecond
	calm, stalled := []time.Duration{ms, 9 * ms}, []time.Duration{ms, 60 * ms}

	want(t, []Finding{latency(calm, calm, time.Second)}, OK, "can keep")
	want(t, []Finding{latency(stalled, calm, time.Minute)}, OK, "can keep", "took up to 60ms")
	want(t, []Finding{latency(stalled, calm, time.Second)}, Warning, "5.1 % of the acks", "a faster disk")
	want(t, []Finding{latency([]time.Duration{9 * ms}, []time.Duration{0}, 10*ms)}, Warning, "80.0 % of the acks")
	want(t, []Finding{latency(calm, stalled, time.Second)}, Warning, "60ms late", "processors of its own")
}

func TestDirectories(t *testing.T) {
	dir := t.TempDir()
	look := func(node int32) []Finding {
		found, _ := Directory(dir, node)
		return found
	}
	want(t, look(1), Warning, "does not belong to a broker yet")
	_, err := datadir.Identify(dir, 1)
	must(t, err)
	log, _, err := wal.Open(vfs.OS(dir), datadir.LogDir, wal.Options{})
	must(t, err)
	payload := []byte("a payload")
	entry := wal.Entry{Index: 1, Term: 3, Payload: payload, PayloadCRC: crc32.Checksum(payload, crc32.MakeTable(crc32.Castagnoli))}
	must(t, errors.Join(log.Commit([]*wal.Append{{Shard: 7, Entries: []wal.Entry{entry}}}), log.Close()))
	want(t, look(1), OK, "all checksums match")
	want(t, look(2), Problem, "belongs to node.id 1, not 2")
	file := filepath.Join(dir, datadir.LogDir, "wal-0000000000000001.log")
	spoil := func(text string) {
		raw, err := os.ReadFile(file)
		must(t, errors.Join(err, os.WriteFile(file, []byte(strings.Replace(string(raw), text, "????", 1)), 0o600)))
	}
	spoil("TCWG")
	want(t, look(1), Warning, "damaged headers: 1")
	spoil("load")
	want(t, look(1), Problem, "shard 7, index 1, term 3 (wal-0000000000000001.log at offset 4184)", "by itself")
	must(t, os.Truncate(file, 0))
	want(t, look(1), Problem, "beyond repair", "new replica")
}

func TestStoreIsLeftAsItWas(t *testing.T) {
	s := memory.New(memory.Options{})
	if found := Store(t.Context(), s); found[0].Level != OK {
		t.Errorf("%+v", found)
	}
	must(t, s.List(t.Context(), "", "", func(i object.Info) bool {
		t.Errorf("left behind: %s", i.Key)
		return true
	}))
	want(t, []Finding{StoreOf(t.Context(), s, "abc")}, Problem, "no cluster has used it")
}

func TestCertificatesThatEnd(t *testing.T) {
	for validity, level := range map[time.Duration]Level{365 * 24 * time.Hour: OK, 48 * time.Hour: Warning} {
		d, err := certs.Init(filepath.Join(t.TempDir(), "certs"), validity, "localhost")
		must(t, err)
		c, err := config.Load("", func(string) (string, bool) { return "", false },
			map[string]string{"node.id": "1", "store.url": "memory:x", "etcd.endpoints": "localhost:1", "certs.dir": d.BrokerDir("localhost")})
		must(t, err)
		want(t, Certificates(&c), level, "is valid until")
	}
}

func TestWhatAnswersAtAPort(t *testing.T) {
	for answer, texts := range map[string][]string{
		`{"broker":2,"ready":"broker 2: shard 1 has no leader","remarks":["a remark"],"brokers":[{"broker":3}]}`: {"shard 1 has no leader", "a remark", "broker 3 () is down", "differs from"},
		`[{"broker":1,"ready":"yes"},{"broker":2,"ready":"starting"}]`:                                           {"ready, with", "starting"},
		`{"ready":"no","brokers":[{"broker":3,"alive":true,"kafka":"127.0.0.1:1"}]}`:                             {"broker 3 runs, but a client", "advertised.listeners"},
		`{"ready":"no","metadata_stale":true,"brokers":[{"broker":3,"alive":true,"kafka":"127.0.0.1:1"}]}`:       {"broker 3 does not respond", "start it"},
		`<html>`: {"is not a broker"},
		`[]`:     {"is not a broker"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Date", time.Now().Add(time.Hour).UTC().Format(http.TimeFormat))
			fmt.Fprint(w, answer)
		}))
		found, err := Brokers(t.Context(), server.URL, server.Client().Do)
		must(t, err)
		want(t, found, Problem, texts...)
		want(t, Ports(server.Listener.Addr().String()), Problem, "is in use")
		server.Close()
	}
}

// Without a login, the other checks on a broker's machine are still worth their exit status.
func TestARefusedLoginIsAProblem(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	defer server.Close()

	found, err := Brokers(t.Context(), server.URL, server.Client().Do)
	must(t, err)
	want(t, found, Warning, "log in")

	found, err = Brokers(t.Context(), server.URL, func(r *http.Request) (*http.Response, error) {
		r.SetBasicAuth("alice", "wrong")
		return server.Client().Do(r)
	})
	must(t, err)
	want(t, found, Problem, "has refused the login")
}
