package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"thermocline/cmd/internal/profile"
)

// emptyHome gives a test a working directory and a home without profiles.
func emptyHome(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	t.Setenv("XDG_CONFIG_HOME", home)
	t.Chdir(home)
}

func writeFile(t *testing.T, name, content string, mode os.FileMode) {
	t.Helper()
	if err := os.WriteFile(name, []byte(content), mode); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(name, mode); err != nil { // whatever the umask is
		t.Fatal(err)
	}
}

func expectPrinted(t *testing.T, line, want string) {
	t.Helper()
	if out := mustCLI(t, "", strings.Fields(line)...); !strings.Contains(out, want) {
		t.Errorf("%s: expected %q, found %q", line, want, out)
	}
}

func expectError(t *testing.T, line, want string) {
	t.Helper()
	if _, err := execute(t, "", strings.Fields(line)...); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("%s: expected an error with %q, found %v", line, want, err)
	}
}

func TestProfileGivesWayToFlagsAndEnvironment(t *testing.T) {
	emptyHome(t)
	open := fakeCluster(t)
	secured, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "payments"), kfake.EnableSASL(),
		kfake.Superuser("PLAIN", "alice", "secret of alice"), kfake.Superuser("PLAIN", "bob", "secret of bob"))
	if err != nil {
		t.Fatal(err)
	}
	defer secured.Close()

	writeFile(t, "alice", "secret of alice", 0o600)
	expectPrinted(t, "profile set prod --user alice --password-file alice --sasl-mechanism PLAIN -b "+secured.ListenAddrs()[0], "saved prod")
	t.Chdir(t.TempDir())
	expectPrinted(t, "topic list --profile prod", "payments")
	expectPrinted(t, "--profile prod topic list", "payments")
	expectPrinted(t, "__complete consume --profile prod p", "payments")

	// The open cluster would refuse the profile's login.
	t.Setenv("THERMOCLINE_PROFILE", "prod")
	expectPrinted(t, "topic list", "payments")
	expectPrinted(t, "profile list", "prod*")
	expectPrinted(t, "topic list -b "+open, "seeded")

	t.Setenv("THERMOCLINE_BOOTSTRAP_SERVER", open)
	expectPrinted(t, "topic list", "seeded")
	expectError(t, "topic delete seeded --profile prod", "name two clusters")
	t.Setenv("THERMOCLINE_BOOTSTRAP_SERVER", "")

	// Without the profile, the command would go to the default brokers.
	expectError(t, "consume payments --decode --registry http://127.0.0.1:1", "name the brokers with -b")

	expectError(t, "topic list --user bob", "bob needs a password")
	t.Setenv("THERMOCLINE_PASSWORD", "secret of bob")
	expectPrinted(t, "topic list --user bob", "payments")
}

func TestProfileFromCreationToDeletion(t *testing.T) {
	emptyHome(t)
	writeFile(t, "password", "the secret", 0o600)
	writeFile(t, "exposed", "the secret", 0o644)

	expectError(t, "profile set prod --user alice", "needs a bootstrap-server")
	expectError(t, "profile set ../prod -b 127.0.0.1:1", "a profile's name")
	expectError(t, "profile set prod -b 127.0.0.1:1 --password-file exposed", "chmod 600")
	expectError(t, "profile set prod -b 127.0.0.1:1 --registry http://a:b@127.0.0.1:1", "without a user or password")
	expectError(t, "topic list --profile prod", "no such profile")

	expectPrinted(t, "profile set prod -b 127.0.0.1:1 --user alice --password-file password --tls", "saved")
	expectPrinted(t, "profile set prod --tls=false --http 127.0.0.1:2", "saved")
	expectPrinted(t, "profile show prod -o json", `"user": "alice"`)
	expectError(t, "status --profile prod", "127.0.0.1:2")

	path, err := profile.Path("prod")
	if err != nil {
		t.Fatal(err)
	}
	stored, err := os.ReadFile(path)
	if err != nil || strings.Contains(string(stored), "the secret") || strings.Contains(string(stored), `"tls"`) {
		t.Errorf("expected neither the password nor the removed flag, found %s, %v", stored, err)
	}

	writeFile(t, filepath.Join(filepath.Dir(path), "typo.json"), `{"bootstrap-server": "127.0.0.1:1", "usr": "alice"}`, 0o600)
	expectError(t, "topic list --profile typo", `no flag "usr"`)

	expectPrinted(t, "profile delete prod", "deleted prod")
	expectError(t, "profile show prod", "no such profile")
}
