package hosts

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Names stands in for DNS, by the directory that holds its files. Go's resolver sees a change within 5 s.
type Names string

// resolverFiles replace those of /etc. Nothing listens at a host's own port 53, so any other name fails at once.
var resolverFiles = map[string]string{"hosts": "", "resolv.conf": "nameserver 127.0.0.1\n"}

// Mount has this process and all hosts resolve the names of Set, and no others.
func (n Names) Mount() error {
	if !Isolated() {
		return errNotIsolated
	}

	for name, text := range resolverFiles {
		own := filepath.Join(string(n), name)
		if err := os.WriteFile(own, []byte(text), 0o644); err != nil {
			return err
		}
		if err := unix.Mount(own, filepath.Join("/etc", name), "", unix.MS_BIND, ""); err != nil {
			return fmt.Errorf("hosts: replacing /etc/%s in this namespace: %w", name, err)
		}
	}
	return nil
}

// Set replaces the names that resolve.
func (n Names) Set(named map[string]*Host) error {
	var text strings.Builder
	text.WriteString("127.0.0.1 localhost\n")
	for name, h := range named {
		fmt.Fprintln(&text, h.IP(), name)
	}
	return os.WriteFile(filepath.Join(string(n), "hosts"), []byte(text.String()), 0o644)
}

// Unmount undoes Mount.
func (n Names) Unmount() (err error) {
	for name := range resolverFiles {
		err = errors.Join(err, unix.Unmount(filepath.Join("/etc", name), unix.MNT_DETACH))
	}
	return err
}
