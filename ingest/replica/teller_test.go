package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// toldShard is shard 1 of a cluster that has grown, with the last row that its teller has written.
type toldShard struct {
	t       *testing.T
	set     *partition.Set
	index   uint64
	cluster *metadata.Cluster
	teller  *loadTeller
	row     metadata.Load
}

func newToldShard(t *testing.T) *toldShard {
	s := &toldShard{t: t, set: partition.NewSet(partition.Options{Shard: 1}), index: partition.BootstrapIndex}
	s.cluster = metadata.NewCluster(metadata.ClusterInfo{}, nil, nil, nil)
	s.cluster.Shards = []*metadata.Shard{{ID: 1}, {ID: 2}}
	s.cluster.Balanced.Shards = 1

	s.create(0)
	s.teller = newLoadTeller(s.set, func(load metadata.Load) error {
		s.row = load
		return nil
	})
	return s
}

func (s *toldShard) apply(command any) {
	const term = 2
	payload, p := s.set.Prepare(command, term, s.index, 1000, nil)
	if p.Err != nil {
		s.t.Fatal(p.Err)
	}

	s.index++
	entry := shard.Applied{Index: s.index, Term: term, Kind: shard.KindItems, TimeUnixMilli: 1000, Payload: payload}
	if err := s.set.Apply(entry, func(int, any, error) {}); err != nil {
		s.t.Fatal(err)
	}
	s.set.SetHW(s.index, true)
}

func keyOf(p int32) partition.Key { return partition.Key{Topic: metadata.TopicID{1}, Partition: p} }

func (s *toldShard) create(p int32) { s.apply(&partition.CreatePartition{Key: keyOf(p), Name: "t"}) }

// produce writes a little more than 100 KB a second to a partition.
func (s *toldShard) produce(p int32, seconds int) {
	for range seconds {
		s.apply(&partition.Produce{Key: keyOf(p), Batch: batch.NewBuilder(batch.BuilderOptions{}).Add(0, nil, make([]byte, 100_000)).Build()})
		<-time.After(time.Second)
	}
}

// kilobytes is the rate that the shard tells of a partition.
func (s *toldShard) kilobytes(p int32) int64 {
	s.teller.tellPartitions(s.cluster, 1)
	return s.row.Partitions.Busy["t"][p] / 1000
}

func TestLoadsAreToldRightAfterAReading(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newToldShard(t)
		s.produce(0, 10)
		s.teller.nextGauge()

		if got := s.kilobytes(0); got != 100 {
			t.Errorf("expected 100 KB a second, found %d", got)
		}
	})
}

func TestAPartitionIsMeasuredFromItsArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newToldShard(t)
		s.create(1)
		s.teller.noteArrivals(metadata.Move{Revision: 7})
		s.produce(1, 10)
		s.teller.noteArrivals(metadata.Move{})

		if got := s.kilobytes(1); got != 100 {
			t.Errorf("expected 100 KB a second, found %d", got)
		}
	})
}

// The shard's load and those of its partitions share a row, and are written at different times.
func TestOneLoadDoesNotEraseTheOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newToldShard(t)
		s.cluster.Loads = map[metadata.ShardID]metadata.Load{1: {BytesPerSecond: 1 << 20}}
		s.teller.tellPartitions(s.cluster, 1)
		if s.row.BytesPerSecond != 1<<20 {
			t.Errorf("the shard's load has become %d", s.row.BytesPerSecond)
		}

		s.cluster.Loads[1] = s.row
		s.teller.tellShard(s.cluster, 1)
		if s.row.BytesPerSecond != 0 || s.row.Partitions == nil {
			t.Errorf("expected an idle shard with its partitions' loads, found %+v", s.row)
		}
	})
}

func TestANewPartitionIsMeasuredBeforeItsLoadIsTold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newToldShard(t)
		s.create(1)
		s.produce(1, 10)
		if s.teller.readNewPartitions(gaugeLeast) != gaugeLeast {
			t.Error("expected a wait for a partition that no gauge has")
		}

		s.produce(1, 10)
		if s.teller.readNewPartitions(measureFor(&metadata.Cluster{})) == 0 {
			t.Error("a request to balance would go by a few seconds of load")
		}
		if s.teller.readNewPartitions(gaugeLeast) > 0 {
			t.Error("expected no wait once it has been measured")
		}
		if got := s.kilobytes(1); got != 100 {
			t.Errorf("expected 100 KB a second, found %d", got)
		}
	})
}
