package profile

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// A command that is pointed at another cluster must not reach the profile's by one of its other addresses.
func TestAnotherClusterGetsNoAddressOfTheProfile(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", home)

	prod := Profile{"bootstrap-server": "prod:9092", "http": "prod:9644", "registry": "http://prod:8081"}
	if err := Save("prod", prod); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct{ flags, http, registry string }{
		{"", "prod:9644", "http://prod:8081"},
		{"--bootstrap-server prod:9092", "prod:9644", "http://prod:8081"},
		{"--bootstrap-server staging:9092", "", ""},
		{"--config staging.yaml", "", "http://prod:8081"},
	} {
		cmd := &cobra.Command{}
		cmd.Flags().StringSlice("bootstrap-server", nil, "")
		for _, name := range []string{flagName, "http", "registry", "config"} {
			cmd.Flags().String(name, "", "")
		}

		if err := cmd.ParseFlags(strings.Fields("--profile prod " + c.flags)); err != nil {
			t.Fatal(err)
		}
		if err := Apply(cmd); err != nil {
			t.Fatal(err)
		}

		http, registry := given(cmd, "http"), given(cmd, "registry")
		if http != c.http || registry != c.registry {
			t.Errorf("%q: expected %q and %q, found %q and %q", c.flags, c.http, c.registry, http, registry)
		}
	}
}
