//go:build stores

package stores

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"thermocline/localstack/faults"
	"thermocline/localstack/processes"
	"thermocline/tiering/object"
	"thermocline/tiering/object/objecttest"
)

func (at site) contract(t *testing.T, bucket string) {
	objecttest.Acceptance(t, func(t *testing.T) object.Store { return open(t, at.url(bucket, newName())) },
		objecttest.Options{LargeBytes: 2*object.PartBytesMin + 12345, ListKeys: 1010, Folders: true})
}

// countVersions counts the versions and delete markers below a prefix.
func (at site) countVersions(t *testing.T, bucket, prefix string) int {
	return strings.Count(at.mc(t, "ls", "--recursive", "--versions", "--json", "store/"+bucket), `"key":"`+prefix)
}

func (at site) versions(t *testing.T) {
	bucket := at.newBucket(t)
	at.mc(t, "version", "enable", "store/"+bucket)
	said, err := processes.Command(within(t), binary, "store", "check", at.url(bucket, "check"), "--each", "50ms")
	must(t, contains(said, "WARNING", "versioned", "versions=delete"))
	if n := at.countVersions(t, bucket, "check/"); n > 0 {
		t.Errorf("store check has left %d versions", n)
	}
	if err != nil && at.isCeph { // Ceph 16 has no create-only PUT in a versioned bucket, and must be refused for that
		must(t, contains(said, "the store has no create-only PUT"))
		return
	}
	if err != nil && !at.isMinIO { // SeaweedFS 4.18 lists a versioned bucket out of order, and must be refused for that
		must(t, contains(said, "some stores do so only with versioning"))
		return
	}
	must(t, err)

	keeping, deleting := open(t, at.url(bucket, "c")), open(t, at.url(bucket, "c", "versions=delete"))
	remove := func(s object.Store, keys ...string) {
		failed, err := s.Delete(t.Context(), keys)
		must(t, errors.Join(err, failed[keys[0]]))
	}
	expect := func(when, prefix string, want int) {
		t.Helper()
		if n := at.countVersions(t, bucket, prefix); n != want {
			t.Errorf("%s: expected %d versions below %s, found %d", when, want, prefix, n)
		}
	}
	for _, key := range []string{"id/runs/1", "id/segments/1", "id/segments/2", "id/segments/3"} {
		objecttest.Put(t, keeping, key, []byte(key))
	}
	remove(keeping, "id/runs/1")
	remove(deleting, "id/segments/1", "id/segments/3")
	expect("deleted without the setting", "c/id/runs/", 2)
	expect("deleted with it", "c/id/segments/", 1)
	versions, _ := object.As[object.Versions](deleting)
	must(t, versions.DeleteOldVersions(t.Context(), "id/"))
	expect("after a sweep", "c/id/", 1)
	for range 64 {
		objecttest.Put(t, keeping, "id/progress/1.json", []byte("{}"))
	}
	expect("overwritten", "c/id/progress/", 1)

	// A delete marker leaves the key free, and a version takes it.
	objecttest.Put(t, keeping, "again", []byte("x"))
	remove(keeping, "again")
	for _, want := range []error{nil, object.ErrExists} {
		if err := keeping.Put(t.Context(), "again", bytes.NewReader(nil), object.PutOptions{IfAbsent: true}); !errors.Is(err, want) {
			t.Errorf("a create-only PUT of a deleted key: expected %v, found %v", want, err)
		}
	}
}

// freeing has a broker with versions=delete free the bytes of a deleted topic, and older versions too.
func (at site) freeing(t *testing.T) {
	bucket, ctx := at.newBucket(t), within(t)
	at.mc(t, "version", "enable", "store/"+bucket)
	c := startCluster(t, 1, map[string]string{"store.url": at.url(bucket, "c", "versions=delete"), "tiering.delete.delay.ms": "1s", "restore.age.ms": "1s"})
	status, err := faults.Status(c, 0)
	must(t, err)
	noneBelow := func(folder string) func() error {
		return func() error {
			_, err := processes.Command(ctx, binary, "scrub", "--reclaim", "--http", strings.TrimPrefix(c.HTTP(0), "http://"))
			if n := at.countVersions(t, bucket, "c/"+status.Cluster+folder); n > 0 {
				return errors.Join(fmt.Errorf("%d versions are left", n), err)
			}
			return nil
		}
	}
	servers := "--bootstrap-server=" + c.Bootstrap()[0]
	run(t, "topic", "create", "kept", "expiring", servers)
	produce(t, c, 100)
	run(t, "topic", "roll", "kept", "--wait", servers)
	if noneBelow("/segments/")() == nil {
		t.Fatal("no segment was uploaded")
	}
	run(t, "topic", "delete", "kept", "expiring", servers)
	must(t, faults.Until(ctx, "the segments' versions are gone", noneBelow("/segments/")))

	plain, key := open(t, at.url(bucket, "c")), status.Cluster+"/earlier/x"
	objecttest.Put(t, plain, key, []byte("x"))
	_, err = plain.Delete(ctx, []string{key})
	must(t, errors.Join(err, c.Brokers[0].Stop(), c.RestartBroker(0)))
	must(t, faults.Until(ctx, "the earlier versions are gone", noneBelow("/earlier/")))
}

// configuration sets up all that the manual advises against, and expects each command to name it.
func (at site) configuration(t *testing.T) {
	bucket, ctx := newName(), within(t)
	at.mc(t, "mb", "--with-lock", "store/"+bucket)
	at.mc(t, "retention", "set", "--default", "governance", "2d", "store/"+bucket)
	at.mc(t, "ilm", "rule", "add", "--prefix", "c/", "--expire-days", "30", "store/"+bucket)
	at.mc(t, "ilm", "rule", "add", "--prefix", "other/", "--expire-days", "7", "store/"+bucket)
	at.mc(t, "quota", "set", "--size", "5GB", "store/"+bucket)
	c := startCluster(t, 1, map[string]string{"store.url": at.url(bucket, "c")})
	named := func(said string, _ error) error {
		if strings.Contains(said, "7 days") {
			return fmt.Errorf("the rule for another prefix is named: %s", said)
		}
		return contains(said, "is versioned", "object lock (GOVERNANCE) keeps every object for 2 days", "deletes this cluster's objects after 30 days", "quota of 5 GB")
	}
	address := strings.TrimPrefix(c.HTTP(0), "http://")
	must(t, faults.Until(ctx, "status names it all", func() error { return named(processes.Command(ctx, binary, "status", "--http", address)) }))
	must(t, named(processes.Command(ctx, binary, "doctor", "--http", address)))

	at.mc(t, "quota", "set", "--size", "1KB", "store/"+bucket)
	s, body := open(t, at.url(bucket, "c")), make([]byte, 2000)
	must(t, faults.Until(ctx, "the bucket is named as full", func() error {
		if err := s.Put(ctx, "x", bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}); !errors.Is(err, object.ErrFull) {
			return fmt.Errorf("found %v", err)
		}
		return nil
	}))
}
