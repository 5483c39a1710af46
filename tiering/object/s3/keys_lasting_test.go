package s3

import (
	"context"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// Else each request to the store would run the credential_process.
func TestKeysWithoutAnEndAreNotRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var runs atomic.Int32
		process := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			runs.Add(1)
			return aws.Credentials{AccessKeyID: "key", SecretAccessKey: "secret"}, nil
		})
		source := &keySource{cache: aws.NewCredentialsCache(process), service: serviceProcess}

		for range 3 {
			if _, err := source.Retrieve(t.Context()); err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Hour)
		}
		if n := runs.Load(); n != 1 {
			t.Errorf("expected one run of the process, found %d", n)
		}
	})
}

func TestAMissingFileOfKeysIsNotBlamedOnTheEnvironment(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys")
	source := withKeySource(aws.NewCredentialsCache(keysFile(file)), nil)

	_, err := source.Retrieve(t.Context())
	if err == nil || !strings.Contains(err.Error(), file) || strings.Contains(err.Error(), "set AWS_ACCESS_KEY_ID") {
		t.Errorf("expected an error about the file alone, found %v", err)
	}
}
