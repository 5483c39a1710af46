//go:build stores

package stores

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"thermocline/localstack/faults"
	"thermocline/localstack/ports"
	"thermocline/localstack/processes"
	"thermocline/tiering/object"
	"thermocline/tiering/object/storeurl"
)

var binary string

func TestMain(m *testing.M) { os.Exit(processes.Main(m, &binary, "")) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestStores runs everything on each of the stores that STORES names.
func TestStores(t *testing.T) {
	access, secret := processes.Credentials()
	for name, value := range map[string]string{
		"AWS_ACCESS_KEY_ID": access, "AWS_SECRET_ACCESS_KEY": secret, "MINIO_ACCESS_KEY": access, "MINIO_SECRET_KEY": secret, "AWS_EC2_METADATA_DISABLED": "true",
	} {
		t.Setenv(name, value)
	}
	for name := range strings.SplitSeq(cmp.Or(os.Getenv("STORES"), "minio,seaweedfs"), ",") {
		t.Run(name, func(t *testing.T) {
			running := start(t, name)
			for _, adapter := range []string{"minio", "s3"} {
				at := running
				at.adapter = adapter
				t.Run(adapter+"/contract", func(t *testing.T) { at.contract(t, at.newBucket(t)) })
				t.Run(adapter+"/life", at.life)
				t.Run(adapter+"/versions", at.versions)
				if at.isMinIO {
					t.Run(adapter+"/configuration", at.configuration)
					t.Run(adapter+"/freeing", at.freeing)
				}
			}
		})
	}
}

// site is a running server, and the adapter with which it is tried.
type site struct {
	addr, adapter   string
	isMinIO, isCeph bool
	mcPath, dir     string
}

func start(t *testing.T, name string) site {
	server, err := Find(t.Context(), name)
	must(t, err)
	port, err := ports.Take(1)
	must(t, err)
	at := site{addr: fmt.Sprintf("127.0.0.1:%d", port), dir: t.TempDir()}
	_, at.isMinIO = server.(minIO)
	_, at.isCeph = server.(ceph)
	at.mcPath, err = minioClient.find(t.Context(), "")
	must(t, err)
	p, err := processes.RunStore(within(t), server, at.dir, at.addr)
	must(t, err)
	t.Cleanup(func() { must(t, p.Kill()) })
	return at
}

const patience = 3 * time.Minute

// within bounds a test's waiting.
func within(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// mc runs MinIO's client, to which the server is "store". It sets buckets up, and is a second witness of what they hold.
func (at site) mc(t *testing.T, args ...string) string {
	t.Helper()
	access, secret := processes.Credentials()
	cmd := exec.CommandContext(within(t), at.mcPath, append([]string{"--config-dir", filepath.Join(at.dir, "mc")}, args...)...)
	cmd.Env = append(cmd.Environ(), "MC_UPDATE=off", fmt.Sprintf("MC_HOST_store=http://%s:%s@%s", access, secret, at.addr))
	said, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("mc %s: %v\n%s", strings.Join(args, " "), err, said)
	}
	return string(said)
}

// url names a prefix in a bucket; settings are name=value.
func (at site) url(bucket, prefix string, settings ...string) string {
	base := fmt.Sprintf("minio://%s/%s/%s?secure=false", at.addr, bucket, prefix)
	if at.adapter == "s3" {
		base = fmt.Sprintf("s3://%s/%s?region=us-east-1&endpoint=http://%s", bucket, prefix, at.addr)
	}
	return strings.Join(append([]string{base}, settings...), "&")
}

func newName() string { return "t" + strings.ToLower(rand.Text()[:10]) }

// newBucket makes a bucket, as soon as the server has started.
func (at site) newBucket(t *testing.T) string {
	name, ctx := newName(), within(t)
	buckets, ok := object.As[object.Buckets](open(t, at.url(name, "")))
	if !ok {
		t.Fatal("the adapter makes no buckets")
	}
	must(t, faults.Until(ctx, "the bucket is made", func() error { return buckets.CreateBucket(ctx) }))
	return name
}

func open(t *testing.T, url string) object.Store {
	t.Helper()
	s, err := storeurl.Open(t.Context(), url, object.Options{PartBytes: object.PartBytesMin})
	must(t, err)
	t.Cleanup(func() { must(t, object.Close(s)) })
	return s
}

// run runs a command of the binary.
func run(t *testing.T, args ...string) string {
	t.Helper()
	said, err := processes.Command(within(t), binary, args...)
	must(t, err)
	return said
}

func contains(text string, parts ...string) (err error) {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			err = errors.Join(err, fmt.Errorf("expected %q, found:\n%s", part, text))
		}
	}
	return err
}
