package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestADryRunAndAPromotionBothNameASharedID(t *testing.T) {
	file := filepath.Join(t.TempDir(), "broker.yaml")
	settings := "node.id: 1\nadvertised.listeners: PLAINTEXT://b1.test:9092\nstore.url: file://" + copyOfACluster(t) + "\n"
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, how := range []string{"--dry-run", "--force"} {
		var said strings.Builder
		cmd := root()
		cmd.SetOut(io.Discard)
		cmd.SetErr(&said)
		cmd.SetArgs([]string{"promote", "--config", file, how})

		if err := cmd.ExecuteContext(t.Context()); err != nil || !strings.Contains(said.String(), "both sites have a broker 1") {
			t.Errorf("%s: expected a warning, found %v and %s", how, err, &said)
		}
	}
}
