package chaos

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"golang.org/x/sync/errgroup"

	"thermocline/localstack/processes"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/s3"
)

// moveToOlderCopy copies the bucket while the cluster runs, and later has all brokers use the copy.
// Nothing cures it but what the operator is told to do.
func moveToOlderCopy(in *injury) error {
	former, err := url.Parse(in.StoreURL())
	if err != nil {
		return err
	}
	copied := *former
	copied.Path = fmt.Sprint("/copy", in.rng.Uint32())

	in.say("the store is copied to %s", copied.Path)
	if err := copyMissing(in.ctx, former, &copied, ""); err != nil {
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

	// Brokers refuse a copy without the newest checkpoint. A tool that copies by name may bring that before the rest.
	if err := copyMissing(in.ctx, former, &copied, format.CutPrefix("")); err != nil {
		return err
	}
	in.SetStoreURL(copied.String())
	in.operator.putBack = func(ctx context.Context) error { return copyMissing(ctx, former, &copied, "") }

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

// copyMissing copies the objects that one store lacks from another, as `mc mirror` does, if their keys contain part.
func copyMissing(ctx context.Context, from, to *url.URL, part string) (err error) {
	source, err := openStore(ctx, from)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, object.Close(source)) }()

	target, err := openStore(ctx, to)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, object.Close(target)) }()

	wanted, err := listSizes(ctx, source)
	if err != nil {
		return err
	}
	present, err := listSizes(ctx, target)
	if err != nil {
		return err
	}

	var copies errgroup.Group
	copies.SetLimit(copiesAtOnce)
	for key, size := range wanted {
		if _, has := present[key]; !has && strings.Contains(key, part) {
			copies.Go(func() error { return copyObject(ctx, source, target, key, size) })
		}
	}
	return copies.Wait()
}

func openStore(ctx context.Context, at *url.URL) (object.Store, error) {
	c := s3.Config{Bucket: at.Host, Prefix: at.Path[1:], Region: at.Query().Get("region"), Endpoint: at.Query().Get("endpoint"), PathStyle: true}
	c.AccessKey, c.SecretKey = processes.Credentials()
	return s3.Open(ctx, c, object.Options{})
}

// copyObject reads an object in one request, since brokers replace some several times a second.
// It leaves alone what brokers delete from the source or write to the target meanwhile.
func copyObject(ctx context.Context, from, to object.Store, key string, listed int64) error {
	room := make([]byte, listed+1)
	n, err := from.GetRange(ctx, key, 0, room)
	switch {
	case errors.Is(err, object.ErrNotFound):
		return nil
	case err != nil:
		return err
	case n == len(room): // it has grown
		return copyObject(ctx, from, to, key, 2*int64(n))
	}

	err = to.Put(ctx, key, bytes.NewReader(room[:n]), object.PutOptions{IfAbsent: true, CRC32C: object.CRC32C(room[:n])})
	if errors.Is(err, object.ErrExists) {
		return nil
	}
	return err
}

// listSizes has the sizes of all objects by their keys.
func listSizes(ctx context.Context, store object.Store) (map[string]int64, error) {
	sizes := map[string]int64{}
	err := store.List(ctx, "", "", func(o object.Info) bool {
		sizes[o.Key] = o.Size
		return true
	})
	return sizes, err
}
