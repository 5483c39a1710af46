//go:build compat

package compat

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const apidiff = "golang.org/x/exp/cmd/apidiff@v0.0.0-20261121134650-e1094eeca1b5"

// rising are the constants that tell a version, and so have to change.
var rising = regexp.MustCompile(`^- \S+\.\w*Version: value changed from `)

// TestGoNames: import paths, exported names and their types stay.
func TestGoNames(t *testing.T) {
	tools := t.TempDir()
	install := exec.CommandContext(t.Context(), "go", "install", apidiff)
	install.Env = append(install.Environ(), "GOBIN="+tools)
	if out, err := install.CombinedOutput(); err != nil {
		t.Fatalf("installing %s: %v\n%s", apidiff, err, out)
	}
	tool := filepath.Join(tools, "apidiff")
	export := func(dir string) string {
		file := filepath.Join(t.TempDir(), "names")
		_, err := output(t.Context(), dir, tool, "-m", "-w", file, "thermocline")
		must(t, err)
		return file
	}
	now := export(root)
	for _, r := range releases {
		out, err := output(t.Context(), root, tool, "-m", "-incompatible", export(r.dir()), now)
		must(t, err)
		if r.first {
			// CHANGELOG.md tells of these. They show that the comparison finds something.
			if !strings.Contains(out, "ingest/topicconfig: removed") {
				t.Errorf("expected the packages that only the first release had, found\n%s", out)
			}
			continue
		}
		for line := range strings.Lines(out) {
			if !rising.MatchString(line) {
				t.Errorf("against %s: %s", r.commit, line)
			}
		}
	}
}
