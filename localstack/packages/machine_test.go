//go:build packages

package packages

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"thermocline/localstack/faults"
	"thermocline/localstack/hosts"
)

func TestMain(m *testing.M) {
	if hosts.Isolated() {
		os.Exit(m.Run())
	}
	for _, tool := range []string{"dpkg", "lintian", "rpm", "systemd-analyze", "man", "umoci", "helm", "docker-compose", "kubernetes-validate"} {
		if _, err := exec.LookPath(tool); err != nil || os.Getuid() != 0 {
			fmt.Fprintf(os.Stderr, "these tests need root and %s: apt-get install lintian rpm systemd man-db umoci; "+
				"kubernetes-helm and docker-compose from conda-forge; pip install kubernetes-validate\n", tool)
			os.Exit(1)
		}
	}
	os.Exit(hosts.Isolate())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// made finds one of the results of `make packages`.
func made(t *testing.T, pattern string) string {
	t.Helper()
	dist, err := filepath.Abs("../../dist")
	must(t, err)
	found, _ := filepath.Glob(filepath.Join(dist, pattern))
	if len(found) != 1 {
		t.Fatalf("expected one dist/%s, found %v: run make packages", pattern, found)
	}
	return found[0]
}

// run runs a tool of the real machine, and returns its output.
func run(t *testing.T, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Stderr = t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return string(out)
}

// machine is a host with a root directory.
type machine struct {
	t    *testing.T
	host *hosts.Host
	root string
	// What its processes begin with.
	user uint32
	dir  string
	env  []string
}

// machines makes some that have the files of base, and know each other by these names.
func machines(t *testing.T, base string, names ...string) map[string]*machine {
	network, err := hosts.New(names...)
	must(t, err)
	t.Cleanup(func() { must(t, network.Close()) })
	memory := t.TempDir()
	must(t, syscall.Mount("tmpfs", memory, "tmpfs", 0, ""))
	t.Cleanup(func() { must(t, syscall.Unmount(memory, syscall.MNT_DETACH)) })
	addresses := "127.0.0.1 localhost\n"
	for _, name := range names {
		addresses += network.Host(name).IP() + " " + name + "\n"
	}
	all := map[string]*machine{}
	for _, name := range names {
		at := filepath.Join(memory, name)
		m := &machine{t: t, host: network.Host(name), root: at + "/root", dir: "/", env: []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8"}}
		for _, dir := range []string{"/root", "/work", "/upper/proc"} {
			must(t, os.MkdirAll(at+dir, 0o755))
		}
		must(t, syscall.Mount("overlay", m.root, "overlay", 0, fmt.Sprintf("lowerdir=%s,upperdir=%s/upper,workdir=%[2]s/work", base, at)))
		must(t, syscall.Mount("proc", m.root+"/proc", "proc", syscall.MS_RDONLY, ""))
		m.write("/etc/hosts", addresses, 0o644)
		m.write("/dev/null", "", 0o666)
		must(t, syscall.Mount("/dev/null", m.root+"/dev/null", "", syscall.MS_BIND, ""))
		all[name] = m
	}
	return all
}

// write makes a file of root and the user's group.
func (m *machine) write(path, text string, mode os.FileMode) {
	path = m.root + path
	_ = os.Remove(path) // a link would lead out of the machine
	must(m.t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), mode), os.Chown(path, 0, int(m.user))))
}

func (m *machine) spawn(args ...string) (*exec.Cmd, *bytes.Buffer) {
	out := &bytes.Buffer{}
	cmd := &exec.Cmd{Path: args[0], Args: args, Env: m.env, Dir: m.dir, Stdin: strings.NewReader("hello\n"), Stdout: out, Stderr: out}
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: m.root, Credential: &syscall.Credential{Uid: m.user, Gid: m.user}, Pdeathsig: syscall.SIGKILL}
	must(m.t, m.host.Start(cmd))
	return cmd, out
}

// start runs a service until stop is called, at the latest with the test's end. It must end well.
func (m *machine) start(args ...string) (stop func()) {
	cmd, log := m.spawn(args...)
	stop = func() {
		if cmd.ProcessState != nil {
			return
		}
		if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil || m.t.Failed() {
			m.t.Errorf("%v: %v\n%s", args, err, log.Bytes()[max(log.Len()-3000, 0):])
		}
	}
	m.t.Cleanup(stop)
	return stop
}

func (m *machine) try(args ...string) (string, error) {
	cmd, out := m.spawn(args...)
	if err := cmd.Wait(); err != nil {
		return "", fmt.Errorf("%v: %w\n%s", args, err, out)
	}
	return out.String(), nil
}

func (m *machine) shell(script string) string {
	m.t.Helper()
	out, err := m.try("/bin/bash", "-ec", script)
	must(m.t, err)
	return out
}

func eventually(t *testing.T, what string, holds func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
	defer cancel()
	must(t, faults.Until(ctx, what, holds))
}

const thermocline = "/usr/bin/thermocline"

// serves sends a record through the cluster into its store, and reads it back.
func (m *machine) serves(flags ...string) {
	m.t.Helper()
	var out string
	for _, line := range []string{"produce greetings", "topic roll greetings --wait", "consume greetings --until-end"} {
		eventually(m.t, line, func() (err error) {
			out, err = m.try(append(strings.Fields(thermocline+" "+line), flags...)...)
			return err
		})
	}
	if !strings.Contains(out, "hello") {
		m.t.Fatalf("the record has not come back: %s", out)
	}
}

var (
	storeCommand = []string{thermocline, "s3", "--listen=0.0.0.0:9000", "--secret-key=of-the-test"}
	storeKeys    = []string{"MINIO_ACCESS_KEY=thermocline", "MINIO_SECRET_KEY=of-the-test"}
)

const storeURL = "minio://store:9000/thermocline"
