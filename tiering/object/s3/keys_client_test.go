package s3

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials/processcreds"

	"thermocline/tiering/object"
	"thermocline/tiering/object/remote"
)

func TestARequestToTheContainersEndpointIsGivenUp(t *testing.T) {
	var requests atomic.Int32
	asContainer(t, webIdentity(t, func(w http.ResponseWriter, r *http.Request) {
		if requests.Add(1) == 1 {
			neverRespond(w, r)
			return
		}
		_, _ = fmt.Fprint(w, `{"AccessKeyId":"key","SecretAccessKey":"secret"}`)
	}))

	// The SDK tries again by itself.
	if _, err := openEmpty(t, 4*keysTimeout).Head(t.Context(), "a"); !errors.Is(err, object.ErrNotFound) {
		t.Errorf("expected the store's response, found %v", err)
	}
}

// asProcess has the SDK run a shell command for keys, and nothing else.
func asProcess(t *testing.T, command string) {
	webIdentity(t, http.NotFound)
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", "")

	const role = "[profile role]\nregion = us-east-1\nrole_arn = arn:aws:iam::000000000000:role/test\nsource_profile = default\n"
	dir := t.TempDir()
	script, file := filepath.Join(dir, "keys.sh"), filepath.Join(dir, "config")
	err := errors.Join(os.WriteFile(script, []byte(command), 0o600), os.WriteFile(file, []byte("[default]\ncredential_process = sh "+script+"\n"+role), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("AWS_CONFIG_FILE", file)
}

func TestErrorsOfACredentialProcessHaveNoSecret(t *testing.T) {
	const keys = `echo '{"Version":1,"AccessKeyId":"key","SecretAccessKey":"hidden"}'`

	for command, want := range map[string]error{keys + "; sleep 2 &": object.ErrNotFound, keys: object.ErrNotFound, "echo hello; " + keys: object.ErrDenied, keys + "; exit 3": object.ErrUnavailable} {
		asProcess(t, command)

		_, err := openEmpty(t, time.Minute).Head(t.Context(), "a")
		if !errors.Is(err, want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%s: expected %v without the secret, found %v", command, want, err)
		}
	}
}

// The child keeps the output open for as long as the test's directory is there.
func TestACredentialProcessEndsThoughItsChildHangs(t *testing.T) {
	asProcess(t, "exec 2>&-; (while [ -d '"+t.TempDir()+"' ]; do sleep 0.1; done); :")

	for _, profile := range []string{"default", "role"} {
		t.Setenv("AWS_PROFILE", profile)
		cfg, err := loadConfig(t.Context(), nil, func(o *processcreds.Options) { o.Timeout = 100 * time.Millisecond })
		if err != nil {
			t.Fatal(err)
		}

		// The first caller gives up before the process has ended.
		source := withKeySource(cfg.Credentials, nil)
		for i, want := range []string{"is not available: it has not responded in time", "has failed: it passed its deadline"} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*time.Minute)
			_, err = source.Retrieve(ctx)
			cancel()

			if err == nil || !strings.Contains(err.Error(), "credential_process, which gives the keys for the store, "+want) {
				t.Errorf("profile %s: expected that the process %s, found %v", profile, want, err)
			}
		}
	}
}

func TestNoConnectionForKeysIsKept(t *testing.T) {
	var closes atomic.Bool
	asContainer(t, webIdentity(t, func(w http.ResponseWriter, r *http.Request) {
		closes.Store(r.Close)
		_, _ = fmt.Fprint(w, `{"AccessKeyId":"key","SecretAccessKey":"secret"}`)
	}))

	if _, err := openEmpty(t, time.Minute).Head(t.Context(), "a"); !closes.Load() {
		t.Errorf("expected a request that closes its connection, found none, and %v", err)
	}
}

func TestAStartWaitsForACredentialProcess(t *testing.T) {
	ran := filepath.Join(t.TempDir(), "ran")
	asProcess(t, "touch '"+ran+`'; echo '{"Version":1,"AccessKeyId":"key","SecretAccessKey":"secret"}'`)

	remote.LoadKeys(t.Context(), object.NewCounted(openEmpty(t, time.Minute)), remote.KeysAtStart)
	if _, err := os.Stat(ran); err != nil {
		t.Errorf("expected the process to have run: %v", err)
	}
}

func TestAStartDoesNotWaitForSTS(t *testing.T) {
	webIdentity(t, func(http.ResponseWriter, *http.Request) { t.Error("STS was asked") })
	remote.LoadKeys(t.Context(), openEmpty(t, time.Minute), remote.KeysAtStart)
}

func TestTwoClientsCanShareTheirKeys(t *testing.T) {
	runs := filepath.Join(t.TempDir(), "runs")
	asProcess(t, "printf x >>'"+runs+`'; echo '{"Version":1,"AccessKeyId":"key","SecretAccessKey":"secret"}'`)

	first := openEmpty(t, time.Minute)
	endpoint := *remote.ClientOf(first).(*client).api.Options().BaseEndpoint
	second, err := Open(t.Context(), Config{Bucket: "bucket", Endpoint: endpoint, PathStyle: true}, object.Options{KeysOf: first})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = second.Close() }()

	for _, store := range []object.Store{second, first} {
		remote.LoadKeys(t.Context(), store, time.Minute)
		if found, err := os.ReadFile(runs); string(found) != "x" {
			t.Errorf("expected one run of the process, found %q, %v", found, err)
		}
	}
}
