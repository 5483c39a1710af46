package s3

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/smithy-go"

	"thermocline/tiering/object/remote"
)

func keysForAnHour() aws.Credentials {
	return aws.Credentials{AccessKeyID: "key", SecretAccessKey: "secret", CanExpire: true, Expires: time.Now().Add(time.Hour)}
}

// A request to the store is mostly over before STS responds.
func TestARenewalOutlivesTheRequestThatBeganIt(t *testing.T) {
	for _, service := range []string{serviceSTS, serviceContainer, serviceProcess, serviceInstance} {
		t.Run(service, func(t *testing.T) { testEarlyRenewal(t, service) })
	}
}

func testEarlyRenewal(t *testing.T, service string) {
	synctest.Test(t, func(t *testing.T) {
		sts := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			<-time.After(time.Second)
			return keysForAnHour(), nil
		})
		source := &keySource{cache: aws.NewCredentialsCache(sts), service: service, logger: slog.New(slog.DiscardHandler)}
		request := func() aws.Credentials {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()

			keys, err := source.Retrieve(ctx)
			if err != nil {
				t.Fatal(err)
			}
			return keys
		}

		first := request()
		<-time.After(31 * time.Minute)
		request()
		<-time.After(time.Minute)
		if keys := request(); !keys.Expires.After(first.Expires) {
			t.Errorf("expected keys that last beyond %v, found %v", first.Expires, keys.Expires)
		}
	})
}

// A machine whose role has given keys is not one without a role: its operator need set no variables.
func TestAnInstanceThatHasGivenKeysIsWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		away := true
		instance := aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			if away {
				return aws.Credentials{}, &smithy.OperationError{Err: os.ErrDeadlineExceeded}
			}
			return keysForAnHour(), nil
		})
		source := &keySource{cache: aws.NewCredentialsCache(instance), service: serviceInstance}
		expect := func(when, code string) {
			t.Helper()
			_, err := source.Retrieve(t.Context())
			if failure, ok := errors.AsType[*remote.Failure](err); !ok || failure.Code != code {
				t.Errorf("%s: expected the code %s, found %v", when, code, err)
			}
		}

		expect("before any keys", remote.CodeNoKeys)

		away = false
		if _, err := source.Retrieve(t.Context()); err != nil {
			t.Fatal(err)
		}

		away = true
		<-time.After(2 * time.Hour)
		expect("after the keys have run out", remote.CodeKeysUnavailable)
	})
}
