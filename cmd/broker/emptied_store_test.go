package broker

import (
	"bytes"
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/ingest/partition"
	"thermocline/ingest/replay"
	metadatamemory "thermocline/metadata/memory"
	"thermocline/tiering/format"
	"thermocline/tiering/marker"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/wal/shard"
)

// mountPoint is a store whose disk can be exchanged.
type mountPoint struct {
	object.Store
	disk atomic.Pointer[memory.Store]
}

func (m *mountPoint) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	return m.disk.Load().Put(ctx, key, body, o)
}

func (m *mountPoint) GetRange(ctx context.Context, key string, offset int64, p []byte) (int, error) {
	return m.disk.Load().GetRange(ctx, key, offset, p)
}

func (m *mountPoint) Head(ctx context.Context, key string) (object.Info, error) {
	return m.disk.Load().Head(ctx, key)
}

func (m *mountPoint) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	return m.disk.Load().List(ctx, prefix, after, fn)
}

func (m *mountPoint) Delete(ctx context.Context, keys []string) (map[string]error, error) {
	return m.disk.Load().Delete(ctx, keys)
}

// startOnMountPoint starts a broker with the topic t, and waits until the store has a checkpoint.
func startOnMountPoint(t *testing.T) (*firstSite, *mountPoint) {
	disk := memory.New(memory.Options{})
	store := &mountPoint{Store: disk}
	store.disk.Store(disk)

	s := &firstSite{t: t, meta: metadatamemory.New(), store: store, size: 1, settings: []string{"store.url", "file:///unused", "tiering.segment.ms", "100", "restore.age.ms", "1000"}}
	s.addBroker()
	b := s.brokers[0]
	until(t, b.Ready)

	s.must(createTopicAt(t, b, "t"))
	s.must(b.view.WaitFor(t.Context(), func() bool { return b.view.Cuts().Newest > 0 }))
	return s, store
}

func (s *firstSite) produce() {
	s.must(client(s.t, s.brokers[0].KafkaAddr()).ProduceSync(s.t.Context(), &kgo.Record{Topic: "t"}).FirstErr())
}

// awaitRefusal waits until the broker says why it uploads nothing.
func (s *firstSite) awaitRefusal() (said string) {
	until(s.t, func() error {
		if why := s.brokers[0].uploads.Failure(); why != nil && strings.Contains(why.Error(), "see that its disk is mounted") {
			said = why.Error()
			return nil
		}
		return errors.New("the broker has not refused the store")
	})
	return said
}

func (s *firstSite) awaitUploaded() {
	until(s.t, func() error {
		if s.brokers[0].replicas.All()[0].State().Status().Hot > 0 {
			return errors.Join(errors.New("records are not uploaded"), s.brokers[0].uploads.Failure())
		}
		return nil
	})
}

func TestRecordsWaitInTheLogWhileTheStoreIsBackEmpty(t *testing.T) {
	t.Parallel()
	s, store := startOnMountPoint(t)

	disk := store.disk.Swap(memory.New(memory.Options{}))
	s.produce()
	s.awaitRefusal()

	store.disk.Store(disk)
	until(t, func() error {
		found, err := replay.Find(t.Context(), disk, "t", time.Time{})
		if err == nil && (len(found.Lost) > 0 || len(found.Partitions) != 1 || found.Partitions[0].TieredEnd != 1) {
			return errors.New("the disk that is back lacks the record")
		}
		return err
	})
}

func TestTheAdviceForAStoreThatIsLostForGoodLetsUploadsGoOn(t *testing.T) {
	t.Parallel()
	s, store := startOnMountPoint(t)

	store.disk.Store(memory.New(memory.Options{}))
	s.produce()

	ids := regexp.MustCompile("--cluster=(\\S+) --store-id=(\\w+)`").FindStringSubmatch(s.awaitRefusal())
	if ids == nil {
		t.Fatalf("expected a command with two ids, found %q", s.awaitRefusal())
	}

	s.must(marker.Create(t.Context(), store, format.Marker{Cluster: ids[1], ID: ids[2]}))
	s.awaitUploaded()
}

func TestAMarkerThatOthersPutIntoAnEmptiedStoreConfirmsNothing(t *testing.T) {
	t.Parallel()
	s, store := startOnMountPoint(t)
	own, err := marker.Read(t.Context(), store)
	s.must(err)

	key := format.KindSegment.Folder().In(own.Cluster) + "0"
	for writer, objects := range map[string]map[string][]byte{
		"a new cluster":           {format.MarkerKey: format.Marker{Cluster: "new", ID: own.ID}.Encode()},
		"a broker without a mark": {format.MarkerKey: format.Marker{Cluster: own.Cluster, ID: "other"}.Encode()},
		"a former site's copier":  {format.MarkerKey: own.Encode(), format.FolderCopyState.In(own.Cluster): []byte("{}")},
	} {
		disk := memory.New(memory.Options{})
		for key, body := range objects {
			s.must(disk.Put(t.Context(), key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)}))
		}
		store.disk.Store(disk)

		err := s.brokers[0].uploads.Put(t.Context(), key, strings.NewReader(""), object.PutOptions{})
		if !errors.Is(err, object.ErrUnavailable) {
			t.Errorf("after %s: expected an outage, found %v", writer, err)
		}
	}
}

// A promoted store has its copier's state for good, so its marker does not count.
func TestAPromotedStoreTakesUploadsAfterTheLossOfItsSnapshots(t *testing.T) {
	t.Parallel()
	s, store := startOnMountPoint(t)
	cluster := s.brokers[0].view.Cluster().Info.ID

	s.produce()
	s.awaitUploaded()
	view := s.brokers[0].view
	s.must(view.WaitFor(t.Context(), func() bool {
		_, stored := view.SnapshotPointer(view.Cluster().Shards[0].ID)
		return stored
	}))

	s.must(store.Put(t.Context(), format.FolderCopyState.In(cluster), strings.NewReader(""), object.PutOptions{}))
	snapshots := slices.DeleteFunc(slices.Clone(store.disk.Load().Keys()), func(key string) bool { return format.LayoutOf(key).Folder != format.KindSnapshot.Folder() })
	if len(snapshots) == 0 {
		t.Fatal("expected a snapshot to lose, found none")
	}
	_, err := store.Delete(t.Context(), snapshots)
	s.must(err)

	s.produce()
	s.awaitUploaded()
}

func TestTheLossOfTheMarkerAloneStopsNoUpload(t *testing.T) {
	t.Parallel()
	s, store := startOnMountPoint(t)

	_, err := store.Delete(t.Context(), []string{format.MarkerKey})
	s.must(err)
	s.produce()
	s.awaitUploaded()
}

// The catalog reads tables through that store, and a promoted store's marker proves nothing.
func TestAPromotedSiteReadsTablesThroughItsColdStore(t *testing.T) {
	t.Parallel()
	s := secondSite(t, func(*firstSite) {})
	s.size, s.settings = 1, []string{"store.url", "file:///promoted"}
	s.addBroker()

	b := s.brokers[0]
	key := format.FolderTables.In(b.view.Cluster().Info.ID) + "t/metadata/v1.metadata.json"
	s.must(s.store.Put(t.Context(), key, strings.NewReader("{}"), object.PutOptions{CRC32C: object.CRC32C([]byte("{}"))}))

	_, err := b.cold.GetRange(t.Context(), key, 0, make([]byte, 2))
	s.must(err)
}

// Its replicas are all that tells such a broker of the promotion.
func TestAClosedReplicaKeepsItsBrokerClosedInAMarkedStore(t *testing.T) {
	t.Parallel()
	s, store := startOnMountPoint(t)
	b := s.brokers[0]

	mark, err := marker.Read(t.Context(), store)
	s.must(err)
	mark.Remade = true
	s.must(marker.Write(t.Context(), store, mark))

	_, err = b.replicas.All()[0].Do(t.Context(), shard.ClassSystem, &partition.Close{Token: 7})
	s.must(err)

	if why := b.fence().RefusalNow(t.Context()); why == nil || !strings.Contains(why.Error(), "has lost the handover") {
		t.Errorf("expected a refusal for a lost handover, found %v", why)
	}
}
