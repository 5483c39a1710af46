package habits

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"thermocline/localstack/s3"
	"thermocline/tiering/object"
	"thermocline/tiering/object/objecttest"
	"thermocline/tiering/object/storeurl"
)

// server is shared by all tests, since a process can run only one.
var server = s3.Config{AccessKey: "key", SecretKey: "secret", Bucket: "bucket", Sync: func(*os.File) error { return nil }}

func TestMain(m *testing.M) {
	if err := run(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(m *testing.M) (err error) {
	dir, err := os.MkdirTemp("", "habits-*")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	server.Dir, server.VersionsDir = filepath.Join(dir, "data"), filepath.Join(dir, "versions")
	if err := os.Mkdir(server.VersionsDir, 0o700); err != nil {
		return err
	}
	s, err := s3.Start(context.Background(), server)
	if err != nil {
		return err
	}
	server.Addr = s.Addr()
	if err := errors.Join(os.Setenv("AWS_ACCESS_KEY_ID", "key"), os.Setenv("AWS_SECRET_ACCESS_KEY", "secret")); err != nil {
		return err
	}
	m.Run()
	return nil
}

// site is a store with habits, below a prefix of its own.
type site struct {
	*Proxy
	url string
}

// onBothAdapters runs a test with an s3:// and with a minio:// URL.
func onBothAdapters(t *testing.T, h Habits, test func(*testing.T, site)) {
	for name, url := range map[string]func(s3.Config, string) string{"s3": s3.Config.S3URL, "minio": s3.Config.MinioURL} {
		t.Run(name, func(t *testing.T) {
			proxy := New(server, h)
			web := httptest.NewServer(proxy)
			t.Cleanup(web.Close)
			front := server
			front.Addr = web.Listener.Addr().String()
			test(t, site{proxy, url(front, rand.Text())})
		})
	}
}

func (at site) open(t *testing.T, log *slog.Logger) object.Store {
	t.Helper()
	s, err := storeurl.Open(t.Context(), at.url, object.Options{PartBytes: object.PartBytesMin, Backoff: time.Millisecond, Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = object.Close(s) })
	return s
}

func create(ctx context.Context, s object.Store, key string, body []byte) error {
	return s.Put(ctx, key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body), IfAbsent: true})
}

func keysOf(t *testing.T, s object.Store) (keys []string) {
	t.Helper()
	if err := s.List(t.Context(), "", "", func(i object.Info) bool { keys = append(keys, i.Key); return true }); err != nil {
		t.Fatal(err)
	}
	return keys
}

var oldMinIO = Habits{CompositeChecksums: true, DeleteNeedsMD5: true, IgnoresIfNoneMatch: true, LaxIfMatch: true, UnconditionalCompletion: true}

func TestFallbacks(t *testing.T) {
	for name, c := range map[string]struct {
		Habits
		logged []string
	}{
		"none":                  {},
		"MinIO 2024-12":         {Habits{CompositeChecksums: true, DeleteNeedsMD5: true}, []string{"no full-object CRC32C"}},
		"MinIO 2024-02":         {oldMinIO, []string{"no full-object CRC32C", "use If-Match", "no create-only multipart"}},
		"SeaweedFS":             {Habits{IgnoresCRC: true}, []string{"does not verify CRC32C"}},
		"no multi-delete":       {Habits{NoMultiDelete: true}, []string{"one by one"}},
		"terse, behind a proxy": {Habits: Habits{OmitsIsTruncated: true, RewritesAcceptEncoding: true}},
		"refuses CRC":           {Habits{RefusesCRC: true}, []string{"does not verify CRC32C"}},
	} {
		t.Run(name, func(t *testing.T) {
			onBothAdapters(t, c.Habits, func(t *testing.T, at site) {
				var log strings.Builder
				s := at.open(t, slog.New(slog.NewTextHandler(&log, nil)))
				if err := errors.Join(object.SelfCheck(t.Context(), s)...); err != nil {
					t.Error(err)
				}
				for _, want := range c.logged {
					if !strings.Contains(log.String(), want) {
						t.Errorf("expected %q in the log, found %s", want, &log)
					}
				}
				if lines := strings.Count(log.String(), "\n"); lines != len(c.logged) {
					t.Errorf("expected %d lines in the log, found %s", len(c.logged), &log)
				}
				if left := keysOf(t, s); len(left) > 0 {
					t.Errorf("left behind: %q", left)
				}
			})
		})
	}
}

// The second writer comes between the first one's HEAD and the end of its upload.
func TestLargeCreatesHaveOneWinner(t *testing.T) {
	onBothAdapters(t, Habits{UnconditionalCompletion: true}, func(t *testing.T, at site) {
		s, body, overtaken := at.open(t, nil), objecttest.Random(1, object.PartBytesMin+1), make(chan error, 1)
		first := make(chan struct{}, 1)
		first <- struct{}{}
		err := s.Put(t.Context(), "cut", bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body), IfAbsent: true, Pace: func(ctx context.Context, _ int) error {
			select {
			case <-first:
				overtaken <- create(ctx, s, "cut", []byte("other"))
			default:
			}
			return nil
		}})
		if other := <-overtaken; other != nil || !errors.Is(err, object.ErrExists) {
			t.Errorf("expected the second writer alone to succeed, found %v and %v", err, other)
		}
	})
}

func TestNothingIsCreatedWithoutCreateOnly(t *testing.T) {
	onBothAdapters(t, Habits{IgnoresIfNoneMatch: true}, func(t *testing.T, at site) {
		s := at.open(t, nil)
		err := create(t.Context(), s, "cluster.json", []byte("mine"))
		if !errors.Is(err, object.ErrRefused) || !strings.Contains(err.Error(), "MinIO from RELEASE.") {
			t.Errorf("expected a refusal that names a release, found %v", err)
		}
		if left := keysOf(t, s); len(left) > 0 {
			t.Errorf("written: %q", left)
		}
	})
}

func TestStoreIsUpgradedWhileInUse(t *testing.T) {
	onBothAdapters(t, oldMinIO, func(t *testing.T, at site) {
		s := at.open(t, nil)
		if err := create(t.Context(), s, "a", []byte("a")); err != nil {
			t.Fatal(err)
		}
		at.Set(Habits{})
		_ = create(t.Context(), s, "b", []byte("b")) // in the old dialect
		if err := create(t.Context(), s, "c", []byte("c")); err != nil {
			t.Errorf("after the upgrade: %v", err)
		}
	})
}

func TestFullBucketIsNamed(t *testing.T) {
	onBothAdapters(t, Habits{}, func(t *testing.T, at site) {
		s := at.open(t, nil)
		objecttest.Put(t, s, "large", make([]byte, 1000))
		at.Set(Habits{Quota: at.used()})
		for _, err := range []error{create(t.Context(), s, "a", []byte("a")), errors.Join(object.SelfCheck(t.Context(), at.open(t, nil))...)} {
			if !errors.Is(err, object.ErrFull) || !strings.Contains(err.Error(), "raise its quota") || strings.Contains(err.Error(), "checksum") {
				t.Errorf("expected a full bucket, found %v", err)
			}
		}
		if failed, err := s.Delete(t.Context(), []string{"large"}); err != nil || len(failed) > 0 {
			t.Fatal(failed, err)
		}
		if err := create(t.Context(), s, "a", []byte("a")); err != nil {
			t.Errorf("after a deletion: %v", err)
		}
	})
}

func TestListingStartsOutsideItsPrefix(t *testing.T) {
	onBothAdapters(t, Habits{StrictStartAfter: true}, func(t *testing.T, at site) {
		s := at.open(t, nil)
		objecttest.Put(t, s, "b/1", nil)
		for after, want := range map[string]int{"a": 1, "b": 1, "b/1": 0, "c": 0} {
			n := 0
			if err := s.List(t.Context(), "b/", after, func(object.Info) bool { n++; return true }); err != nil || n != want {
				t.Errorf("after %q: expected %d keys, found %d: %v", after, want, n, err)
			}
		}
	})
}
