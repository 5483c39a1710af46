package hosts

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
)

// isolatedEnv is set for the process that Isolate has started.
const isolatedEnv = "THERMOCLINE_ISOLATED"

var errNotIsolated = errors.New("hosts: this process shares the machine's network and mounts: call Isolate in TestMain")

// Isolated tells whether this is the process that Isolate has started.
func Isolated() bool { return os.Getenv(isolatedEnv) != "" }

// Isolate runs this program once more, with env added, in network and mount namespaces of
// its own, and returns its exit code. Who is not root needs unprivileged user namespaces.
func Isolate(env ...string) int {
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Env = append(append(os.Environ(), env...), isolatedEnv+"=1")
	attr := &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	if os.Getuid() != 0 {
		attr.Cloneflags = syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	cmd.SysProcAttr = attr
	if err := cmd.Run(); cmd.ProcessState == nil {
		fmt.Fprintf(os.Stderr, "hosts: no namespaces can be made: run as root, or allow unprivileged user namespaces: %v\n", err)
		return 1
	}
	return cmd.ProcessState.ExitCode()
}
