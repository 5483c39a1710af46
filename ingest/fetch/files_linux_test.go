package fetch

import (
	"bytes"
	"context"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/index"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering"
	"thermocline/tiering/format"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
	"thermocline/wal/vfs"
)

// fileBatchBytes is large enough for answers in files.
const fileBatchBytes = 100_000

// pageCached is a store whose first partition a real reader serves, from a segment in the page cache.
type pageCached struct {
	*ingesttest.Cold
	reader *index.Reader
	shard  *tieringtest.Shard
	ref    format.PartitionRef
	// batches are the partition's, as they are stored.
	batches [][]byte
}

func (c *pageCached) Read(ctx context.Context, req index.ReadRequest) (*index.Data, error) {
	if req.Partition.Ref != c.ref {
		return c.Cold.Read(ctx, req)
	}
	req.Partition.Manifest = c.shard.Manifest()
	return c.reader.Read(ctx, req)
}

func (c *pageCached) sent() int64 { return c.reader.Stats().Disk.Sent }

// tierIntoFiles uploads a topic's tail, and keeps its first partition in a cache on the disk. No client may have connected yet.
func tierIntoFiles(t *testing.T, s *testServer, row *metadata.Topic, mount func(dir string) vfs.FS) *pageCached {
	replica := s.Cluster.Replicas[row.Shards[0]]
	replica.Tier(t, s.Cold)
	v, _ := replica.Set.View(keyOf(row))
	stored, err := s.Cold.Read(t.Context(), index.ReadRequest{Partition: index.Partition{Manifest: v.Manifest, Ref: v.Ref}, MaxBytes: math.MaxInt, UpTo: v.TieredEnd})
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	store := memory.New(memory.Options{})
	c := &pageCached{Cold: s.Cold, shard: tieringtest.New(1), ref: v.Ref}
	c.reader = index.NewReader(store, index.Options{Cluster: "c", Disk: index.DiskOptions{FS: mount(dir), Dir: ".", Bytes: 1 << 30, Lease: time.Hour}})
	t.Cleanup(c.reader.Close)
	eventually(t, "the cache is open", func() bool { return c.reader.Stats().Disk.Limit > 0 })

	for b, rest, err := batch.Next(bytes.Join(stored.Pieces, nil)); err == nil; b, rest, err = batch.Next(rest) {
		c.shard.Epoch = b.LeaderEpoch()
		c.shard.Append([]format.PartitionRef{c.ref}, func(format.PartitionRef, int64) batch.Batch { return b })
		c.batches = append(c.batches, b)
	}

	sealer, err := tiering.Start(tiering.Options{
		Cluster: "c", Shard: 1, Term: 1, Source: c.shard, Committer: c.shard, Store: store,
		SegmentBytes: 1 << 40, SegmentAge: time.Hour, Tick: time.Hour, PaceFactor: -1, Keep: c.reader.Keep,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer sealer.Stop()
	if err := sealer.Roll(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the segment is in the cache", func() bool { return c.reader.Stats().Disk.Written > 0 })

	release, err := vfs.KeepInPageCache(dir)
	t.Cleanup(release)
	if err != nil {
		t.Log(err) // Most kernels keep the pages anyway.
	}

	s.Partitions.Cold = c
	return c
}

// startWithFiles serves a topic of two partitions. The first has four batches in files, and the second one in the store.
func startWithFiles(t *testing.T, mount func(dir string) vfs.FS) (*testServer, *metadata.Topic, *pageCached) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("files", 2, nil)
	for _, letter := range []string{"a", "b", "c", "d"} {
		fill(t, s, row, 0, strings.Repeat(letter, fileBatchBytes))
	}
	fill(t, s, row, 1, "other")
	return s, row, tierIntoFiles(t, s, row, mount)
}

func patientFetch(version int16, row *metadata.Topic, offsets ...int64) *kmsg.FetchRequest {
	req := fetchRequest(version, row, offsets...)
	req.MaxWaitMillis = 20_000
	return req
}

func TestResponsesWithFilesFollowEachOtherOnAConnection(t *testing.T) {
	s, row, cold := startWithFiles(t, vfs.OS)
	w := dial(t, s.Addr)

	for version := int16(minVersion); version <= maxVersion; version++ {
		for offset := range len(cold.batches) {
			before := cold.sent()
			got := records(ask(w, patientFetch(version, row, int64(offset))))

			if want := bytes.Join(cold.batches[offset:], nil); !bytes.HasPrefix(want, got) || len(got) == 0 {
				t.Fatalf("version %d, offset %d: expected the stored batches, found %d other bytes", version, offset, len(got))
			}
			if cold.sent() == before {
				t.Errorf("version %d, offset %d: expected a response from files", version, offset)
			}
		}
	}
}

func TestAFetchThatSharesFilesKeepsToItsOwnLimit(t *testing.T) {
	s, row, cold := startWithFiles(t, vfs.OS)

	// This fetch holds its read while it waits for more.
	greedy := patientFetch(12, row, 0)
	greedy.MinBytes = 5 << 20
	dial(t, s.Addr).Send(greedy)
	eventually(t, "the first fetch has its records", func() bool { return cold.reader.Stats().Reads > 0 })

	w := dial(t, s.Addr)
	for limit, batches := range map[int32]int{-1: 1, 0: 1, 1: 1, 2*fileBatchBytes + 1000: 2, math.MaxInt32: 4} {
		req := patientFetch(12, row, 0)
		req.Topics[0].Partitions[0].PartitionMaxBytes = limit
		if got, want := records(ask(w, req)), bytes.Join(cold.batches[:batches], nil); !bytes.Equal(got, want) {
			t.Errorf("within %d bytes: expected %d, found %d", limit, len(want), len(got))
		}
	}
}

func TestAResponseWithFilesNamesItsAbortedTransactions(t *testing.T) {
	s := startServer(t, ingesttest.NewCluster(1), nil)
	row := s.Cluster.AddTopic("files", 1, nil)
	for n := range uint64(2) {
		b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: 9, Sequence: int32(n)}})
		for _, command := range []any{
			&partition.BeginTransaction{Key: keyOf(row), ProducerID: 9, Number: n + 1},
			&partition.Produce{Key: keyOf(row), Batch: b.Add(1, nil, make([]byte, fileBatchBytes)).Build()},
			&partition.EndTransaction{Key: keyOf(row), ProducerID: 9, Number: n + 1},
		} {
			if out := s.Cluster.Replicas[1].Command(command); out.Err != nil {
				t.Fatal(out.Err)
			}
		}
	}
	cold := tierIntoFiles(t, s, row, vfs.OS)

	// The larger goes first: a fetch may still share the read of the one before it, and gets no more than that has.
	w := dial(t, s.Addr)
	for i, limit := range []int32{1 << 20, fileBatchBytes + 1000} {
		want := 2 - i
		req := patientFetch(12, row, 0)
		req.IsolationLevel, req.Topics[0].Partitions[0].PartitionMaxBytes = 1, limit

		before := cold.sent()
		if got := ask(w, req).Topics[0].Partitions[0].AbortedTransactions; len(got) != want || cold.sent() == before {
			t.Errorf("within %d bytes: expected %d aborted transactions in files, found %v and %d bytes", limit, want, got, cold.sent()-before)
		}
	}
}
