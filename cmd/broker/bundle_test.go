package broker

import (
	"archive/zip"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"thermocline/cmd/certs"
	"thermocline/cmd/config"
	"thermocline/cmd/console"
	"thermocline/cmd/doctor"
)

func runCommand(t *testing.T, cmd *cobra.Command, args ...string) (string, error) {
	var out strings.Builder
	cmd.SilenceUsage = true
	cmd.SetOut(&out)
	cmd.SetErr(&out)
	cmd.SetArgs(args)
	err := cmd.ExecuteContext(t.Context())
	return out.String(), err
}

func doctorCommand() *cobra.Command {
	return doctor.Command(func(*pflag.FlagSet) func() map[string]string {
		return func() map[string]string { return map[string]string{} }
	})
}

// unpack returns the files of an archive, with profiles uncompressed.
func unpack(t *testing.T, archive string) map[string]string {
	t.Helper()
	z, err := zip.OpenReader(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = z.Close() }()

	files := map[string]string{}
	for _, f := range z.File {
		content, err := fs.ReadFile(z, f.Name)
		if err != nil {
			t.Fatal(err)
		}
		if profile, err := gzip.NewReader(strings.NewReader(string(content))); err == nil {
			if content, err = io.ReadAll(profile); err != nil {
				t.Fatal(err)
			}
		}
		files[f.Name] = string(content)
	}
	return files
}

func TestBundle(t *testing.T) {
	t.Parallel()
	dir, err := certs.Init(filepath.Join(t.TempDir(), "certs"), 365*24*time.Hour, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	secretFile := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secretFile, []byte("planted-secret-of-the-cluster-0123456789\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	brokers := startBrokers(t, 3, "certs.dir", dir.BrokerDir("127.0.0.1"), "listeners", "PLAINTEXT://127.0.0.1:0", "cluster.secret.file", secretFile,
		"store.url", "minio://key:planted-key@127.0.0.1:1/unused", "ssl.key.password", "planted-password", "allow.everyone.if.no.acl.found", "true")
	b := brokers[0]
	uploadSegment(t, brokers...)

	admin, err := StartAdmin("127.0.0.1:0", b.certs.ForHTTP(), b.Ready, func() any { return b.Status() })
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = admin.Close(context.Background()) }()
	admin.Export(b)

	if err := brokers[2].Close(); err != nil {
		t.Fatal(err)
	}
	archive := filepath.Join(t.TempDir(), "bundle.zip")
	args := []string{"--bundle", "--bundle-file", archive, "--http", admin.Addr(), "--tls-ca", filepath.Join(dir.Path, config.AuthorityFile)}
	if out, err := runCommand(t, doctorCommand(), args...); !strings.Contains(fmt.Sprint(err), "asks for a login") {
		t.Fatalf("expected a stranger to be refused, found %v: %s", err, out)
	}

	args = append(args, "--command-config", filepath.Join(dir.Path, certs.AdminFile))
	if out, err := runCommand(t, doctorCommand(), args...); err != nil || !strings.Contains(out, "Broker 3 is missing") {
		t.Fatalf("expected a bundle that names broker 3, found %v: %s", err, out)
	}
	if _, err := runCommand(t, doctorCommand(), args...); !strings.Contains(fmt.Sprint(err), "name a new file") {
		t.Errorf("expected the archive not to be overwritten, found %v", err)
	}

	files := unpack(t, archive)
	for name, has := range map[string]string{
		"status.json": `"findings"`, "broker-1/status.json": `"broker": 1`, "broker-2/settings.yaml": "node.id: 2",
		"broker-2/goroutines.txt": "thermocline/", "broker-2/heap.pprof": "inuse_space", "broker-3/MISSING.txt": "Broker 3",
	} {
		if !strings.Contains(files[name], has) {
			t.Errorf("expected %q in %s, found %.200q", has, name, files[name])
		}
	}
	for name, content := range files {
		for _, secret := range []string{"planted-", "PRIVATE KEY"} {
			if strings.Contains(content, secret) {
				t.Errorf("%s has %q", name, secret)
			}
		}
	}
}

// On a broker's machine there are no credentials but its certificate.
func TestABrokersCertificateMayWatchAndNoMore(t *testing.T) {
	t.Parallel()
	dir, err := certs.Init(filepath.Join(t.TempDir(), "certs"), 365*24*time.Hour, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	own := dir.BrokerDir("127.0.0.1")
	b := startBrokers(t, 3, "certs.dir", own, "listeners", "SASL_SSL://127.0.0.1:0")[0]
	admin, err := StartAdmin("127.0.0.1:0", b.certs.ForHTTP(), b.Ready, func() any { return b.Status() })
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = admin.Close(context.Background()) }()
	admin.Export(b)

	file := filepath.Join(t.TempDir(), "broker.yaml")
	settings := fmt.Sprintf("node.id: 1\ncerts.dir: %s\nhttp.listener: %s\ndata.dir: %s\nstore.url: file://%s\netcd.endpoints: https://127.0.0.1:1\n", own, admin.Addr(), t.TempDir(), t.TempDir())
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := runCommand(t, console.OKToStopCommand(), "--config", file, "--wait", "--timeout=1m"); err != nil || !strings.Contains(out, "Broker 1 can be stopped") {
		t.Errorf("ok-to-stop: %v: %s", err, out)
	}
	if out, err := runCommand(t, console.StatusCommand(), "--config", file); !strings.Contains(out, "IN SYNC") {
		t.Errorf("status: %v: %s", err, out)
	}

	_, err = runCommand(t, doctorCommand(), "--bundle", "--bundle-file", file+".zip", "--http", admin.Addr(),
		"--tls-ca", filepath.Join(dir.Path, config.AuthorityFile), "--tls-cert", filepath.Join(own, "broker.pem"))
	if !strings.Contains(fmt.Sprint(err), "for administrators") {
		t.Errorf("expected the bundle to be refused, found %v", err)
	}

	// The broker's file gives the address and the TLS settings. Only the login is missing.
	bundle := []string{"--bundle", "--bundle-file", file + ".zip", "--config", file}
	_, err = runCommand(t, doctorCommand(), bundle...)
	if said := fmt.Sprint(err); !strings.Contains(said, "for administrators") || !strings.Contains(said, "add --command-config") {
		t.Errorf("expected a refusal that says how to log in, found %v", err)
	}

	bundle = append(bundle, "--user", "admin", "--password-file", filepath.Join(own, config.AdminPasswordFile))
	if out, err := runCommand(t, doctorCommand(), bundle...); err != nil {
		t.Errorf("expected a bundle for the administrator, found %v: %s", err, out)
	}
}

// A broker that is starting knows no users yet, so it gives nobody its log. It says what it waits for.
func TestBundleOfABrokerThatIsStarting(t *testing.T) {
	t.Parallel()
	const waiting = "starting: waiting for the embedded etcd"
	admin, err := StartAdmin("127.0.0.1:0", nil, func() error { return errors.New(waiting) }, func() any { return nil })
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = admin.Close(context.Background()) }()

	archive := filepath.Join(t.TempDir(), "bundle.zip")
	out, err := runCommand(t, doctorCommand(), "--bundle", "--bundle-file", archive, "--http", admin.Addr(), "-o", "json")
	if err != nil {
		t.Fatal(err)
	}

	var said struct {
		File    string
		Missing []string
	}
	if err := json.Unmarshal([]byte(out), &said); err != nil || said.File != archive || !strings.Contains(fmt.Sprint(said.Missing), "is starting") {
		t.Errorf("expected JSON that names the archive and what it lacks, found %v: %s", err, out)
	}
	if files := unpack(t, archive); !strings.Contains(files["not-ready.txt"], waiting) {
		t.Errorf("expected what the broker waits for, found %q", files)
	}
}
