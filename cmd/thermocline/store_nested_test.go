package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestStoresWithinOthersAreTold(t *testing.T) {
	const at = "?endpoint=http://127.0.0.1:1"

	for _, c := range []struct {
		inner, outer string
		within       bool
	}{
		{"s3://events/prod?region=eu-west-1", "s3://events?region=eu-west-1", true},
		{"s3://events/prod/new" + at, "s3://events/prod/" + at + "/", true},
		{"s3://events/prod/new" + at, "minio://127.0.0.1:1/events/prod", true},
		{"s3://events/prod" + at, "s3://events/prod/new" + at, false},
		{"s3://events/prod" + at, "s3://events/prod" + at, false},
		{"s3://events/prod2" + at, "s3://events/prod" + at, false},
		{"s3://events/prod/new" + at, "s3://events/prod?endpoint=http://127.0.0.1:2", false},
		{"s3://events/prod/new" + at, "s3://events/prod", false},
		{"file://" + t.TempDir(), "memory:", false},
	} {
		if found := liesWithin(c.inner, c.outer); found != c.within {
			t.Errorf("%s within %s: expected %t, found %t", c.inner, c.outer, c.within, found)
		}
	}
}

func TestCopyAndMoveWarnOfAStoreWithinTheOther(t *testing.T) {
	outer, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(outer, link); err != nil {
		t.Fatal(err)
	}

	noBroker := httptest.NewServer(http.NotFoundHandler())
	defer noBroker.Close()

	for _, command := range []string{"copy", "move --http " + noBroker.Listener.Addr().String()} {
		for to, warns := range map[string]bool{filepath.Join(link, "new"): true, t.TempDir(): false} {
			var said strings.Builder
			cmd := root()
			cmd.SetErr(&said)
			cmd.SetArgs(strings.Fields("store " + command + " --from file://" + outer + " --to file://" + to))
			_ = cmd.ExecuteContext(t.Context()) // Both fail later, since there is no cluster.

			if strings.Contains(said.String(), "lies within the other") != warns {
				t.Errorf("%s to %s: expected a warning %t, found %q", command, to, warns, said.String())
			}
		}
	}
}

func TestAStoreIsNotCopiedOntoItself(t *testing.T) {
	dir, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}

	for _, to := range []string{dir, dir + "/", link} {
		expectError(t, "store copy --from file://"+dir+" --to file://"+to, "the same store")
	}

	const bucket = "minio://127.0.0.1:1/events"
	for other, same := range map[string]bool{
		bucket + "/?credentials=/a":                              true,
		"s3://events?endpoint=http://127.0.0.1:1&credentials=/a": true,
		bucket + "?credentials=/b":                               false,
		bucket + "/copy?credentials=/a":                          false,
	} {
		if found := sameStore(bucket+"?credentials=/a", other); found != same {
			t.Errorf("%s: expected the same store %t, found %t", other, same, found)
		}
	}
}
