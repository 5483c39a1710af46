package witness

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/wal/shard"
)

const (
	version = 1
	// progressBytesMax has room for ten thousand shards. A read begins with firstReadBytes, and
	// grows by readGrowth until the object fits.
	progressBytesMax = 1 << 20
	firstReadBytes   = 16 << 10
	readGrowth       = 8
	// requests is how many are sent to the store at a time.
	requests = 8
)

var errDamaged = errors.New("the progress object is damaged")

// progress is what one broker knows to be committed.
type progress struct {
	V          int                                 `json:"v"`
	Generation uint64                              `json:"generation,omitempty"`
	Etcd       etcdPosition                        `json:"etcd,omitzero"`
	Shards     map[metadata.ShardID]shard.Position `json:"shards"`
	// Stopped is the token of a clean stop of Broker, which has not run since.
	Broker  metadata.BrokerID `json:"broker"`
	Stopped string            `json:"stopped,omitempty"`
	// Only peers are told where the logs end, and that they are in a copy.
	Ends   positions `json:"ends,omitempty"`
	Copied bool      `json:"copied,omitempty"`
}

type etcdPosition struct {
	Cluster string `json:"cluster"`
	Index   uint64 `json:"index"`
	Member  string `json:"member,omitempty"`
}

type envelope struct {
	CRC32C   uint32          `json:"crc32c"`
	Progress json.RawMessage `json:"progress"`
}

func (p progress) encode() []byte {
	p.V = version
	raw, _ := json.Marshal(p) // numbers and strings cannot fail
	b, _ := json.Marshal(envelope{CRC32C: object.CRC32C(raw), Progress: raw})
	return b
}

func decode(b []byte) (p progress, _ error) {
	var e envelope
	if err := json.Unmarshal(b, &e); err != nil {
		return p, fmt.Errorf("%w: %w", errDamaged, err)
	}
	if sum := object.CRC32C(e.Progress); sum != e.CRC32C {
		return p, fmt.Errorf("%w: checksum: expected %08x, found %08x", errDamaged, e.CRC32C, sum)
	}

	err := json.Unmarshal(e.Progress, &p)
	if err != nil || p.V != version {
		return progress{}, fmt.Errorf("%w: expected version %d, found %d (%v)", errDamaged, version, p.V, err)
	}
	return p, nil
}

func prefix(cluster string) string { return format.FolderProgress.In(cluster) }

func key(cluster string, broker metadata.BrokerID) string {
	return fmt.Sprintf("%s%d.json", prefix(cluster), broker)
}

// read returns an empty progress for an object that is missing or damaged: it tells nothing, and
// its broker writes the next one over it.
func read(ctx context.Context, store object.Store, key string) (progress, error) {
	for size := firstReadBytes; ; size *= readGrowth {
		b := make([]byte, size)
		n, err := store.GetRange(ctx, key, 0, b)
		unusable := errors.Is(err, object.ErrNotFound) || errors.Is(err, object.ErrRange) || errors.Is(err, object.ErrCorrupt)
		if err != nil && !unusable {
			return progress{}, err
		}

		if n < size || size >= progressBytesMax {
			p, _ := decode(b[:n])
			return p, nil
		}
	}
}

func write(ctx context.Context, store object.Store, key string, p progress) error {
	body := p.encode()
	return store.Put(ctx, key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)})
}

// Stored are the progress objects of a cluster.
type Stored struct {
	objects []progress
	// generation is the highest of them.
	generation uint64
}

// Read reads them: those that the store lists, and those of brokers, whether or not it does.
func Read(ctx context.Context, store object.Store, cluster string, brokers ...metadata.BrokerID) (*Stored, error) {
	var keys []string
	for _, id := range brokers {
		keys = append(keys, key(cluster, id))
	}

	err := store.List(ctx, prefix(cluster), "", func(i object.Info) bool {
		if strings.HasSuffix(i.Key, ".json") && !slices.Contains(keys, i.Key) {
			keys = append(keys, i.Key)
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	return ReadKeys(ctx, store, keys)
}

// ReadKeys is Read for a caller that has listed the objects.
func ReadKeys(ctx context.Context, store object.Store, keys []string) (*Stored, error) {
	s := &Stored{objects: make([]progress, len(keys))}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(requests)
	for i, key := range keys {
		g.Go(func() (err error) {
			s.objects[i], err = read(ctx, store, key)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}

	for _, p := range s.objects {
		s.generation = max(s.generation, p.Generation)
	}
	return s, nil
}

// Shard is how far each broker has seen a shard come.
func (s *Stored) Shard(id metadata.ShardID) (list []shard.Position) {
	for _, p := range s.objects {
		if at, ok := p.Shards[id]; ok {
			list = append(list, at)
		}
	}
	return list
}

// Etcd is the highest index that is known to be committed in the embedded etcd of that id, by
// members other than the removed ones.
func (s *Stored) Etcd(cluster string, removed ...string) (index uint64) {
	for _, p := range s.objects {
		if p.Generation == s.generation && p.Etcd.Cluster == cluster && !slices.Contains(removed, p.Etcd.Member) {
			index = max(index, p.Etcd.Index)
		}
	}
	return index
}

// Reformed tells whether the embedded etcd was formed again on another broker since this one last ran.
func (s *Stored) Reformed(broker metadata.BrokerID) bool {
	current := func(p progress) bool { return p.Broker == broker && p.Generation == s.generation }
	return s.generation > 0 && !slices.ContainsFunc(s.objects, current)
}

// ResetEtcd voids what has been said of the embedded etcd, which a broker is about to form again
// from its own member.
func (s *Stored) ResetEtcd(ctx context.Context, store object.Store, cluster string, broker metadata.BrokerID) error {
	own, err := read(ctx, store, key(cluster, broker))
	if err != nil {
		return err
	}

	own.Broker = broker
	own.Generation = s.generation + 1
	own.Etcd = etcdPosition{}
	return write(ctx, store, key(cluster, broker), own)
}
