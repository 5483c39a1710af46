package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"thermocline/localstack/conform/clients/go/driver"
)

func relayCommand(ctx context.Context, r driver.Relay, more ...string) *exec.Cmd {
	// -E keeps kcat from ending when all brokers are down, which the library itself outlasts.
	args := []string{"-E"}
	for name, value := range r.Settings {
		args = append(args, "-X", name+"="+value)
	}

	cmd := exec.CommandContext(ctx, "kcat", slices.Concat(args, loginArgs(r.Login), more)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	return cmd
}

// produce reports each value as acknowledged at once, so that none may be missing: kcat does not say which ones are.
func produce(ctx context.Context, r driver.Relay) error {
	cmd := relayCommand(ctx, r, "-P", "-X", "enable.idempotence=true", "-K", ":", "-t", r.Topic)
	input, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}

	for value := range r.Values() {
		// kcat reads its input in blocks, which the empty lines fill. It sends none of them.
		_, err := fmt.Fprint(input, value, ":", value, strings.Repeat("\n", 1024))
		r.Sent([]byte(value), err)
	}
	return cmd.Process.Kill()
}

// consume becomes kcat, which as a child would outlive a test that is killed.
func consume(ctx context.Context, r driver.Relay) error {
	cmd := relayCommand(ctx, r, "-q", "-u", "-f", `read %p %o %s\n`, "-G", r.Group, r.Topic)
	if cmd.Err != nil {
		return cmd.Err
	}
	return syscall.Exec(cmd.Path, cmd.Args, os.Environ())
}
