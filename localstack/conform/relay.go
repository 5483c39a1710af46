package conform

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"

	"thermocline/wal/vfs/system"
)

// Relay is a client's driver as an application for other tests: it produces, or consumes in a group,
// until it is killed. scenarios.md says what it takes and prints.
type Relay struct{ driver command }

// InstallRelay makes the driver of a client ready. sources is the folder clients/. What is built goes
// into dir, so that a conformance run beside it keeps its own.
func InstallRelay(ctx context.Context, name, sources, dir string) (Relay, error) {
	i := slices.IndexFunc(clients, func(c client) bool { return c.name == name })
	if i < 0 {
		return Relay{}, fmt.Errorf("there is no client %q", name)
	}

	cache, err := CacheDir()
	if err != nil {
		return Relay{}, err
	}
	sources, err = filepath.Abs(sources)
	if err != nil {
		return Relay{}, err
	}

	driver, err := clients[i].install(installer{ctx: ctx, cache: cache, sources: sources, built: dir})
	return Relay{driver}, err
}

// Command is the relay in a role, produce or consume. The end of ctx kills it, and its children with it.
func (r Relay) Command(ctx context.Context, role, loginFile string, settings ...string) *exec.Cmd {
	args := slices.Concat(r.driver.args[1:], []string{role, loginFile}, settings)

	cmd := exec.CommandContext(ctx, r.driver.args[0], args...)
	cmd.Env = append(os.Environ(), r.driver.env...)
	cmd.SysProcAttr = system.Child(true)
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}
