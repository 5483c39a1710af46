package firstrun

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Each site's folder here sorts before those of the earlier sites.
func TestASitesIDsAreAboveAllOthersWhateverTheHostsAreCalled(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	for _, flags := range []string{"--hosts=192.0.2.31", "--hosts=192.0.2.21 --second-site", "--hosts=192.0.2.11 --second-site"} {
		if said, err := initIn(t, dir, flags); err != nil {
			t.Fatalf("%v:\n%s", err, said)
		}
	}

	file, err := os.ReadFile(filepath.Join(dir, "brokers", "192.0.2.11", "broker.yaml"))
	if err != nil || !strings.Contains(string(file), "node.id: 201\n") {
		t.Errorf("expected the id 201, found %v and:\n%s", err, file)
	}
}
