package config

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"thermocline/tiering/object/storeurl"
	"thermocline/wal/vfs"
)

func TestSecretsInTheFile(t *testing.T) {
	for _, line := range []string{"store.url: minio://key:a@hunter2@host:9000/bucket", "etcd.endpoints: http://root:hunter2@e1:2379", "ssl.key.password: hunter2"} {
		path := filepath.Join(t.TempDir(), "broker.yaml")
		if err := os.WriteFile(path, []byte(line), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := Load(path, noEnv, nil)
		var shown bytes.Buffer
		if said := fmt.Sprint(c.Show(&shown), &shown, c.Values(), err); strings.Contains(said, "hunter2") || errors.Is(err, vfs.ErrExposed) {
			t.Errorf("%s: shown, or refused: %v", line, err)
		}
		if err := os.Chmod(path, 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := Load(path, noEnv, nil); !errors.Is(err, vfs.ErrExposed) {
			t.Errorf("%s, for all to read: %v", line, err)
		}
	}
}

func TestSettingsOfTheStore(t *testing.T) {
	given := valid()
	maps.Copy(given, map[string]string{"store.sse": "aws:kms", "store.sse.kms.key.id": "alias/a&b", "store.credentials.file": "/run/keys"})
	if _, err := Load("", noEnv, given); err == nil {
		t.Error("a directory is taken to encrypt")
	}
	given["store.url"] = "s3://bucket?region=r"
	c, err := Load("", noEnv, given)
	if err != nil {
		t.Fatal(err)
	}
	if to, _ := storeurl.Parse(c.Store()); fmt.Sprint(to.S3.Region, to.S3.Encryption, to.S3.KeysFile) != "r{aws:kms alias/a&b}/run/keys" {
		t.Errorf("%+v", to.S3)
	}
}
