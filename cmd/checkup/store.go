package checkup

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"thermocline/tiering/marker"
	"thermocline/tiering/object"
)

const (
	// answerWithin bounds one small request, storeWithin all of object.SelfCheck.
	// A silent name server alone takes 5 s.
	answerWithin = 15 * time.Second
	storeWithin  = 30 * time.Second
)

// Store tries what a broker relies on, with objects of its own that it deletes again, and
// compares the store's clock with this machine's.
func Store(ctx context.Context, s object.Store) []Finding {
	asked := time.Now()
	info, took, err := putOne(ctx, s)
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, storeWithin)
		defer cancel()
		err = errors.Join(object.SelfCheck(ctx, s)...)
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			err = fmt.Errorf("it is slow or stalls, so the checks have not ended within %v (a small PUT took %v): %w", storeWithin, took.Round(time.Millisecond), err)
		}
	}
	wrong := Found("store", Problem, "%s: %v", s, err)
	switch {
	case errors.Is(err, object.ErrNoBucket):
		return []Finding{wrong.Do("make the bucket, set store.create.bucket, or correct store.url")}
	case errors.Is(err, object.ErrFull):
		return append([]Finding{wrong}, bucket(ctx, s)...)
	case errors.Is(err, object.ErrUnavailable), errors.Is(err, context.DeadlineExceeded):
		return []Finding{wrong.Do("check the endpoint in store.url and the network, or the service that the error names; meanwhile brokers keep records in their logs, until these are full")}
	case err != nil:
		return []Finding{wrong.Do("check store.url, the credentials, and that they may put, get, list and delete")}
	}
	good := Found("store", OK, "%s does all that a broker relies on; a small PUT takes %v, with any wait for DNS and keys", s, took.Round(100*time.Microsecond))
	return slices.Concat([]Finding{good}, skew("the store", time.UnixMilli(info.ModifiedUnixMilli), asked), ofNotices(object.Fallbacks(s)), bucket(ctx, s))
}

// bucket looks at versioning, object lock, lifecycle rules and the quota.
func bucket(ctx context.Context, s object.Store) []Finding {
	ctx, cancel := context.WithTimeout(ctx, storeWithin)
	defer cancel()
	notices, err := object.Inspect(ctx, s)
	if err != nil {
		return []Finding{Found("bucket", Warning, "its configuration cannot be read: %v", err)}
	}
	return ofNotices(notices)
}

var noticeLevels = map[object.Severity]Level{object.Note: OK, object.Warning: Warning, object.Danger: Problem}

func ofNotices(notices []object.Notice) (found []Finding) {
	for _, n := range notices {
		found = append(found, Found("bucket", noticeLevels[n.Severity], "%s", n.Found).Do(n.Remedy))
	}
	return found
}

// ReadOnlyStore is Store for a reader, whose keys need not allow writing.
func ReadOnlyStore(ctx context.Context, s object.Store) Finding {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	id, _, err := marker.Cluster(ctx, s)
	if err == nil {
		err = s.List(ctx, id+"/", "", func(object.Info) bool { return false })
	}
	if err != nil {
		return Found("store", Problem, "%s: %v", s, err).Do("unless the error names another service, give this reader the store.url of the brokers, and keys that may get and list")
	}
	return Found("store", OK, "%s can be read, and is that of cluster %s", s, id)
}

func putOne(ctx context.Context, s object.Store) (info object.Info, took time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	key, began := object.SelfCheckPrefix+"checkup-"+rand.Text(), time.Now()
	if err := s.Put(ctx, key, bytes.NewReader([]byte(key)), object.PutOptions{CRC32C: object.CRC32C([]byte(key))}); err != nil {
		return info, 0, err
	}
	took = time.Since(began)
	info, err = s.Head(ctx, key)
	failed, deleting := s.Delete(ctx, []string{key})
	return info, took, errors.Join(err, deleting, failed[key])
}

// StoreOf tells whether a store is that of the cluster which a data directory names.
func StoreOf(ctx context.Context, s object.Store, cluster string) Finding {
	const remedy = "give this broker the store.url of the others"
	ctx, cancel := context.WithTimeout(ctx, answerWithin)
	defer cancel()
	id, _, _ := strings.Cut(cluster, " ") // a restored cluster's lives share the store
	switch m, err := marker.Read(ctx, s); {
	case errors.Is(err, object.ErrNotFound):
		return Found("store", Problem, "no cluster has used it, and the data directory is of cluster %s", id).Do(remedy)
	case err != nil:
		return Found("store", Problem, "its owner cannot be read: %v", err)
	case m.Cluster != id:
		return Found("store", Problem, "it is of cluster %s, the data directory of %s", m.Cluster, id).Do(remedy)
	}
	return Found("store", OK, "it is that of cluster %s", id)
}
