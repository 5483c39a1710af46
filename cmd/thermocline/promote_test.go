package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"thermocline/localstack/s3"
	"thermocline/localstack/s3/habits"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

func TestPromoteRefusesWhatItCannotDo(t *testing.T) {
	t.Setenv("THERMOCLINE_STORE_URL", "")
	empty := "--store=file://" + t.TempDir()

	for args, want := range map[string]string{
		"":                                       "name the copy",
		empty:                                    "thermocline store copy",
		empty + " --drill":                       "thermocline store copy",
		empty + " --planned":                     "--old-store",
		empty + " --sample":                      "--drill",
		empty + " --skip-offsets 0":              "from 1 to",
		empty + " --drill --force":               "drill",
		empty + " --old-store file:///no/such/x": "--old-store",
	} {
		_, err := execute(t, "", append([]string{"promote"}, strings.Fields(args)...)...)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("promote %s: expected an error with %q, found %v", args, want, err)
		}
	}
}

// siteWithARecord is a running cluster whose store has one record of the topic flights.
type siteWithARecord struct {
	broker, bucket string
	server         s3.Config
	stop           func(*testing.T)
}

func startSiteWithARecord(t *testing.T, flags ...string) siteWithARecord {
	dir, port := t.TempDir(), devPorts(t)
	s := devProcess(t, dir, port, append(flags, "--brokers", "1")...)
	s.waitReady(t)

	secret, err := os.ReadFile(filepath.Join(dir, "data", "s3-secret"))
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("MINIO_ACCESS_KEY", "thermocline")
	t.Setenv("MINIO_SECRET_KEY", strings.TrimSpace(string(secret)))

	b, bucket := fmt.Sprintf("127.0.0.1:%d", port), fmt.Sprintf("minio://127.0.0.1:%d/thermocline/cluster", port+4)
	mustCLI(t, "", "topic", "create", "flights", "-p", "1", "-b", b)
	mustCLI(t, "flight\n", "produce", "flights", "-q", "-b", b)
	mustCLI(t, "", "topic", "roll", "flights", "--wait", "-b", b)
	checkpointWith(t, bucket, b, "flights", "flight\n")

	server := s3.Config{Addr: fmt.Sprintf("127.0.0.1:%d", port+4), Bucket: "thermocline", AccessKey: "thermocline", SecretKey: strings.TrimSpace(string(secret))}
	return siteWithARecord{broker: b, bucket: bucket, server: server, stop: func(t *testing.T) { s.interrupt(t) }}
}

// copyOfACluster returns a directory with the copy of a cluster that has a record.
func copyOfACluster(t *testing.T) string {
	site, copied := startSiteWithARecord(t), t.TempDir()
	mustCLI(t, "", "store", "copy", "--from", site.bucket, "--to", "file://"+copied)
	site.stop(t)
	return copied
}

func TestACopyIsNotPromotedInAStoreThatBrokersRefuse(t *testing.T) {
	site := startSiteWithARecord(t)
	defer site.stop(t)

	front := httptest.NewServer(habits.New(site.server, habits.Habits{IgnoresIfNoneMatch: true}))
	defer front.Close()
	unfit := "minio://" + front.Listener.Addr().String() + "/thermocline/copy"

	var said strings.Builder
	copier := root()
	copier.SetOut(&said)
	copier.SetErr(&said)
	copier.SetArgs([]string{"store", "copy", "--from", site.bucket, "--to", unfit})
	if err := copier.ExecuteContext(t.Context()); err != nil || strings.Count(said.String(), "no cluster can run on it") != 1 {
		t.Errorf("expected a copy with one warning, found %v and %s", err, &said)
	}

	for _, how := range []string{"--planned", "--force"} {
		_, err := execute(t, "", "promote", "--store", unfit, "--old-store", site.bucket, how)
		if err == nil || !strings.Contains(err.Error(), "no create-only PUT") || !strings.Contains(err.Error(), "Nothing was changed") {
			t.Fatalf("%s: expected a refusal that changes nothing, found %v", how, err)
		}
	}

	// The old site and the copier go on, and the advice works.
	mustCLI(t, "flight\n", "produce", "flights", "-q", "-b", site.broker)
	mustCLI(t, "", "store", "copy", "--from", site.bucket, "--to", unfit)

	// A promotion deletes nothing, so its keys need no right to.
	noDeletes := httptest.NewServer(habits.New(site.server, habits.Habits{Denied: []string{"DELETE", "delete"}}))
	defer noDeletes.Close()
	fit := "minio://" + noDeletes.Listener.Addr().String() + "/thermocline/fit"
	mustCLI(t, "", "store", "copy", "--from", unfit, "--to", fit)

	noWrites := httptest.NewServer(habits.New(site.server, habits.Habits{Denied: []string{"PUT"}}))
	defer noWrites.Close()
	readOnly := "minio://" + noWrites.Listener.Addr().String() + "/thermocline/fit"
	if _, err := execute(t, "", "promote", "--store", readOnly, "--force"); err == nil || !strings.Contains(err.Error(), "with keys that may write") {
		t.Errorf("expected a refusal that names the keys, found %v", err)
	}

	mustCLI(t, "", "promote", "--store", fit, "--force")
}

// undeletable is a store whose keys may not delete.
type undeletable struct{ object.Store }

func (undeletable) Delete(context.Context, []string) (map[string]error, error) {
	return nil, object.ErrDenied
}

func TestAPlannedPromotionNeedsAllRightsOfTheBrokersOwnKeys(t *testing.T) {
	for file, refused := range map[string]bool{
		"store.url: minio://127.0.0.1:1/b\nstore.credentials.file: b.keys\n": true,
		"store.url: minio://127.0.0.1:1/b\n":                                 false,
	} {
		var p promoting
		p.file = filepath.Join(t.TempDir(), "broker.yaml")
		if err := os.WriteFile(p.file, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}

		var said strings.Builder
		say := func(format string, args ...any) { fmt.Fprintf(&said, format, args...) }
		err := checkBrokersCanUse(t.Context(), undeletable{memory.New(memory.Options{})}, p.hasBrokersKeys(), say)
		if errors.Is(err, object.ErrDenied) != refused || strings.Contains(said.String(), "WARNING") == refused {
			t.Errorf("%q: expected a refusal (%t) or else a warning, found %v and %q", file, refused, err, &said)
		}
	}
}

func TestASecondSiteSkipsTheOffsetsOfTheOneThatItsFileNames(t *testing.T) {
	const firstSkip = 50_000_000_000

	copied := copyOfACluster(t)
	anotherCopy := func() string {
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(copied)); err != nil {
			t.Fatal(err)
		}
		return "file://" + dir
	}

	first := anotherCopy()
	mustCLI(t, "", "promote", "--store", first, "--force", fmt.Sprint("--skip-offsets=", firstSkip))

	anotherFile := func() string {
		file := filepath.Join(t.TempDir(), "broker.yaml")
		if err := os.WriteFile(file, fmt.Appendf(nil, "store.url: %s\nstore.copy.url: %s\n", anotherCopy(), first), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}

	_, err := execute(t, "", "promote", "--config", anotherFile(), "--planned", "--old-store", anotherCopy(), "--timeout", "1s")
	if err == nil || !strings.Contains(err.Error(), "was replaced") {
		t.Errorf("expected --planned to be refused, found %v", err)
	}

	// The old store may tell of a site that has skipped less.
	told := anotherCopy()
	mustCLI(t, "", "promote", "--store", told, "--force")

	for _, command := range []string{
		"promote --force",
		"promote --dry-run --old-store " + told,
		"promote --dry-run",
		"restore --skip-offsets --dry-run",
		"restore --skip-offsets --dry-run --ignore-promotion",
	} {
		out := mustCLI(t, "", append(strings.Fields(command), "--config", anotherFile(), "-o", "json")...)

		var report returning
		if err := json.Unmarshal([]byte(out), &report); err != nil {
			t.Fatal(err)
		}
		if report.Skipped <= firstSkip {
			t.Errorf("%s: expected a skip of more than %d, found %d", command, firstSkip, report.Skipped)
		}
	}

	// That site was promoted beside the first one, so nothing refuses its restore.
	file := filepath.Join(t.TempDir(), "broker.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, "store.url: %s\nstore.copy.url: %s\n", told, first), 0o600); err != nil {
		t.Fatal(err)
	}

	var report returning
	out := mustCLI(t, "", "restore", "--skip-offsets", "--quiet", "1s", "--config", file, "-o", "json")
	if err := json.Unmarshal([]byte(out), &report); err != nil || report.Skipped < firstSkip/2 {
		t.Errorf("restore: expected a skip of about %d, found %d and %v", firstSkip, report.Skipped, err)
	}
}

// cachingListings repeats its first response to each listing.
func cachingListings(store http.Handler) http.HandlerFunc {
	var kept sync.Map

	return func(w http.ResponseWriter, r *http.Request) {
		if !r.URL.Query().Has("list-type") {
			store.ServeHTTP(w, r)
			return
		}

		fresh := httptest.NewRecorder()
		store.ServeHTTP(fresh, r)
		first, _ := kept.LoadOrStore(r.URL.String(), fresh)

		response := first.(*httptest.ResponseRecorder)
		maps.Copy(w.Header(), response.Header())
		w.WriteHeader(response.Code)
		_, _ = w.Write(response.Body.Bytes())
	}
}

func TestTheOldSiteIsNeitherComparedNorGivenUpThroughACache(t *testing.T) {
	site := startSiteWithARecord(t)
	defer site.stop(t)

	copied := "file://" + t.TempDir()
	mustCLI(t, "", "store", "copy", "--from", site.bucket, "--to", copied)
	mustCLI(t, "", "promote", "--store", copied, "--force")

	front := httptest.NewServer(cachingListings(habits.New(site.server, habits.Habits{})))
	defer front.Close()
	cached := "minio://" + front.Listener.Addr().String() + "/thermocline/cluster"

	for _, command := range [][]string{
		{"promote", "--store", copied, "--old-store", cached},
		{"store", "copy", "--from", copied, "--to", cached, "--discard-old-records"},
	} {
		if _, err := execute(t, "", command...); err == nil || !strings.Contains(err.Error(), "turn off any cache") {
			t.Errorf("%s: expected the cache to be named, found %v", command, err)
		}
	}

	mustCLI(t, "", "promote", "--store", copied, "--old-store", site.bucket)
}

func TestADryRunWritesNothingIntoTheOldStore(t *testing.T) {
	site := startSiteWithARecord(t)
	defer site.stop(t)

	copied := "file://" + t.TempDir()
	mustCLI(t, "", "store", "copy", "--from", site.bucket, "--to", copied)
	mustCLI(t, "", "promote", "--store", copied, "--force")

	store := habits.New(site.server, habits.Habits{})
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			t.Errorf("expected only reads, found %s %s", r.Method, r.URL.Path)
		}
		store.ServeHTTP(w, r)
	}))
	defer front.Close()

	mustCLI(t, "", "promote", "--store", copied, "--dry-run", "--old-store", "minio://"+front.Listener.Addr().String()+"/thermocline/cluster")
}
