package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"golang.org/x/sync/errgroup"

	"thermocline/localstack/processes"
)

// moveToOlderCopy copies the bucket while the cluster runs, and later has all brokers use the copy.
// Nothing cures it but what the operator is told to do.
func (in *injury) moveToOlderCopy() error {
	former, err := url.Parse(in.StoreURL())
	if err != nil {
		return err
	}
	copied := *former
	copied.Path = fmt.Sprint("/copy", in.rng.Uint32())

	in.say("the store is copied to %s", copied.Path)
	if err := copyMissing(in.ctx, former, &copied); err != nil {
		return err
	}
	if err := in.operator.renewProbe(in.ctx); err != nil {
		return err
	}

	in.say("all brokers are stopped, and started with the copy")
	for _, b := range in.members {
		if err := in.Brokers[b].Stop(); err != nil {
			return err
		}
	}
	in.SetStoreURL(copied.String())
	in.operator.putBack = func(ctx context.Context) error { return copyMissing(ctx, former, &copied) }

	for _, b := range in.members {
		// The scrubs of busySettings would find by chance what takes a day in production.
		in.settings[b][scrubSetting] = "24h"
		err = errors.Join(err, in.RestartBroker(b))
		delete(in.settings[b], scrubSetting)
	}
	if err != nil {
		return err
	}
	return in.AwaitWhole(in.ctx)
}

const (
	scrubSetting = "tiering.scrub.interval.ms"
	copiesAtOnce = 16
)

// copyMissing copies the objects that one prefix of a bucket lacks from another, as `mc mirror` does.
func copyMissing(ctx context.Context, from, to *url.URL) error {
	access, secret := processes.Credentials()
	endpoint := strings.TrimPrefix(from.Query().Get("endpoint"), "http://")
	client, err := minio.New(endpoint, &minio.Options{Creds: credentials.NewStaticV4(access, secret, ""), Region: from.Query().Get("region")})
	if err != nil {
		return err
	}

	bucket, source, target := from.Host, from.Path[1:]+"/", to.Path[1:]+"/"
	wanted, err := listNames(ctx, client, bucket, source)
	if err != nil {
		return err
	}
	present, err := listNames(ctx, client, bucket, target)
	if err != nil {
		return err
	}

	var copies errgroup.Group
	copies.SetLimit(copiesAtOnce)
	for name := range wanted {
		if present[name] {
			continue
		}
		copies.Go(func() error {
			err := copyObject(ctx, client, bucket, source+name, target+name)
			if err != nil && minio.ToErrorResponse(err).Code != minio.NoSuchKey { // brokers delete meanwhile
				return fmt.Errorf("copying %s: %w", source+name, err)
			}
			return nil
		})
	}
	return copies.Wait()
}

// copyObject reads an object whole, since brokers replace some several times a second.
func copyObject(ctx context.Context, client *minio.Client, bucket, from, to string) error {
	body, info, _, err := minio.Core{Client: client}.GetObject(ctx, bucket, from, minio.GetObjectOptions{})
	if err != nil {
		return err
	}
	defer func() { _ = body.Close() }()

	_, err = client.PutObject(ctx, bucket, to, body, info.Size, minio.PutObjectOptions{UserMetadata: info.UserMetadata, DisableMultipart: true})
	return err
}

// listNames has the keys below a prefix, without it.
func listNames(ctx context.Context, client *minio.Client, bucket, prefix string) (map[string]bool, error) {
	names := map[string]bool{}
	for object := range client.ListObjectsIter(ctx, bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		if object.Err != nil {
			return nil, fmt.Errorf("listing %s: %w", prefix, object.Err)
		}
		names[strings.TrimPrefix(object.Key, prefix)] = true
	}
	return names, nil
}
