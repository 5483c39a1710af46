package broker

import (
	"bytes"
	"errors"
	"testing"

	"thermocline/ingest/archive"
	"thermocline/ingest/upkeep"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// Nothing else reads them until the cluster is lost.
func TestAVerifyingScrubReadsWhatARestoreBeginsWith(t *testing.T) {
	t.Parallel()
	b := startBrokers(t, 1, "store.url", "file://"+t.TempDir(), "restore.age.ms", "5s")[0]
	cluster := b.view.Cluster().Info.ID

	// Each attempt harms the checkpoint that is the newest then. The next one may take its place at any moment.
	harm := func(choose func(*format.Cut) string, keep int) error {
		cut, err := archive.ReadCut(t.Context(), b.uploads, cluster, b.view.Cuts().Newest)
		if err != nil {
			return err
		}
		if len(cut.Snapshots) == 0 {
			return errors.New("the newest checkpoint has no snapshot yet")
		}
		key := choose(cut)

		body := make([]byte, 1<<20)
		n, err := b.uploads.GetRange(t.Context(), key, 0, body)
		if err != nil {
			return err
		}

		put := func(body []byte) {
			if err := b.uploads.Put(t.Context(), key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}); err != nil {
				t.Fatal(err)
			}
		}
		put(body[:n*keep/100])
		defer put(body[:n])

		found := scrubFirstShard(t, b, upkeep.Wish{Verify: true})
		if found.Damaged != 1 || found.Damage[0].Object != key {
			return errors.New("the scrub has not named " + key)
		}
		return nil
	}

	checkpoint := func(cut *format.Cut) string { return format.CutKey(cluster, cut.Number) }
	snapshot := func(cut *format.Cut) string { return format.ObjectKey(cluster, cut.Snapshots[0].Object.Key()) }
	for _, percent := range []int{0, 50, 99} {
		until(t, func() error { return harm(checkpoint, percent) })
		until(t, func() error { return harm(snapshot, percent) })
	}

	if found := scrubFirstShard(t, b, upkeep.Wish{Verify: true}); found.Damaged != 0 {
		t.Errorf("expected no damage, found %+v", found.Damage)
	}
}
