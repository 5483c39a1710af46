package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestABackupInADirectoryIsPrivate(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "backups", "events")
	warnings := func() string {
		var said strings.Builder
		cmd := &cobra.Command{}
		cmd.SetErr(&said)

		if err := keepPrivate(cmd, "file://"+dir+"/"); err != nil {
			t.Fatal(err)
		}
		return said.String()
	}

	if said := warnings() + warnings(); said != "" {
		t.Errorf("expected no warning of a new directory, found %q", said)
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Fatalf("expected a directory with the mode 700, found %v, %v", info, err)
	}

	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if said := warnings(); !strings.Contains(said, "open to other accounts") {
		t.Errorf("expected a warning of an open directory, found %q", said)
	}
}
