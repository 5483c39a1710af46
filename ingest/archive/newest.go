package archive

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// manifestWithin bounds the reading of a manifest, which goes on when who asked has left.
const manifestWithin = time.Minute

// Newest reads what other shards' newest snapshots in the bucket say. All that such a one refers
// to is there, and stays for tiering.delete.delay.ms after the next has come. Any goroutine may use it.
type Newest struct {
	Store object.Store
	View  *metadata.View

	reading   singleflight.Group
	manifests sync.Map // shard (uint32) to storedManifest

	mu   sync.Mutex
	told map[uint32]*format.Manifest
}

type storedManifest struct {
	snapshot format.Name
	manifest *format.Manifest
}

func (n *Newest) name(id metadata.ShardID) (format.Name, error) {
	p, ok := n.View.SnapshotPointer(id)
	if !ok {
		return format.Name{}, fmt.Errorf("no snapshot of shard %d is known: %w", id, metadata.ErrNotFound)
	}
	return format.ParseName(p.Object)
}

// State returns a shard's whole state; it is the caller's.
func (n *Newest) State(ctx context.Context, id metadata.ShardID) (*partition.Set, error) {
	name, err := n.name(id)
	if err != nil {
		return nil, err
	}
	return Load(ctx, n.Store, n.View.Cluster().Info.ID, name)
}

// Anticipate takes a manifest from its shard's leader. It counts until a snapshot has come as far:
// so long nothing that it refers to is deleted.
func (n *Newest) Anticipate(m *format.Manifest) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.told == nil {
		n.told = map[uint32]*format.Manifest{}
	}
	if old := n.told[m.Shard]; old == nil || old.TieredIndex < m.TieredIndex {
		n.told[m.Shard] = m
	}
}

// Manifest returns a shard's manifest, at the price of one GET for each new snapshot.
func (n *Newest) Manifest(ctx context.Context, id uint32) (*format.Manifest, error) {
	n.mu.Lock()
	told := n.told[id]
	n.mu.Unlock()
	if p, _ := n.View.SnapshotPointer(metadata.ShardID(id)); told != nil && p.Index < told.TieredIndex {
		return told, nil
	}
	m, err := n.stored(ctx, id)
	if err == nil && told != nil && m.TieredIndex < told.TieredIndex {
		return told, nil
	}
	return m, err
}

func (n *Newest) stored(ctx context.Context, id uint32) (*format.Manifest, error) {
	name, err := n.name(metadata.ShardID(id))
	if err != nil {
		return nil, err
	}
	if have, ok := n.manifests.Load(id); ok && have.(storedManifest).snapshot == name {
		return have.(storedManifest).manifest, nil
	}
	read := n.reading.DoChan(name.Key(), func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), manifestWithin)
		defer cancel()
		m, err := LoadManifest(ctx, n.Store, n.View.Cluster().Info.ID, name)
		if err == nil {
			n.manifests.Store(id, storedManifest{name, m})
		}
		return m, err
	})
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case r := <-read:
		m, _ := r.Val.(*format.Manifest)
		return m, r.Err
	}
}
