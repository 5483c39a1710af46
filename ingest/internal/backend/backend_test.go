package backend_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/ingesttest"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// outOfService is a replica whose log has failed.
type outOfService struct {
	backend.Replica
	why error
}

func (outOfService) Leadership() shard.Leadership { return shard.Leadership{} }
func (r outOfService) Failed() error              { return fmt.Errorf("%w: %w", shard.ErrStopped, r.why) }

// A producer that asks a broker whose log is out of service is told why, beside
// the code that makes it look for another leader.
func TestOutOfServiceSaysWhy(t *testing.T) {
	for _, why := range []error{errors.New("free space on the volume, then restart the broker"), batch.ErrCorrupt, partition.ErrUnknownPartition} {
		err := (&backend.Target{Replica: outOfService{why: why}}).Leads()
		if got := kafkaerr.Of(err); got != kerr.NotLeaderForPartition {
			t.Errorf("%v: expected NOT_LEADER_OR_FOLLOWER, found %v", why, got)
		}
		if text := kafkaerr.Message(err); text == nil || !strings.Contains(*text, why.Error()) {
			t.Errorf("expected a text that says what to do, found %v", err)
		}
	}
}

// Each thing that ends the wait for a frozen partition wakes it: the wait itself would last an hour.
func TestWaitForAMoveIsWoken(t *testing.T) {
	for name, end := range map[string]func(*ingesttest.Cluster, *ingesttest.Replica, *metadata.Topic) error{
		"it is kept": func(_ *ingesttest.Cluster, r *ingesttest.Replica, _ *metadata.Topic) error {
			return r.Command(&partition.Decide{Transfer: partition.Transfer{Shard: 9, Number: 1}}).Err
		},
		"it is elsewhere": func(c *ingesttest.Cluster, _ *ingesttest.Replica, row *metadata.Topic) error {
			c.Mu.Lock()
			defer c.Mu.Unlock()
			c.Rows[row.ID] = row.Clone()
			c.Rows[row.ID].Moved(0, 9, 1000)
			close(c.Changes)
			return nil
		},
		"another broker leads": func(_ *ingesttest.Cluster, r *ingesttest.Replica, _ *metadata.Topic) error {
			r.Change(func() { r.Lead.Ready = false })
			(*r.Subscriber.Load())(r.Leadership())
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := ingesttest.NewCluster(2)
			row, r := c.AddTopic("t", 2, nil), c.Replicas[1]
			s := &backend.Partitions{Cluster: c, Replicas: c}
			where, err := s.Locate(row, 0)
			err = errors.Join(err, r.Command(&partition.Freeze{To: 9, Keys: []partition.Key{where.Key}}).Err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			looks := 0
			woken := s.Await(ctx, where, &backend.Wait{Max: time.Hour}, func(at backend.Target) bool {
				placed := s.Settled(at, true)
				if looks++; looks == 1 { // between the look and the wait
					err = errors.Join(err, end(c, r, row))
				}
				return placed
			})
			if !woken || looks != 2 || err != nil {
				t.Errorf("woken: %v, after %d looks; %v", woken, looks, err)
			}
		})
	}
}

// TestGapsOfCompactedLogs: a gap between offsets is loss, but where compaction has been:
// also in a round that was cut off, once retention has passed what was clean before it
// and the topic is no longer compacted.
func TestGapsOfCompactedLogs(t *testing.T) {
	for name, c := range map[string]struct {
		policy  string
		cleaned int64
		want    int64
	}{
		"never compacted":                {"delete", 0, 0},
		"about to be":                    {"compact,delete", 0, 100},
		"compacted above the log start":  {"delete", 60, 100},
		"cut off, and then aged further": {"delete", 1, 100},
	} {
		v := partition.View{LogStart: 50, TieredEnd: 100, CleanedTo: c.cleaned, Config: map[string]string{"cleanup.policy": c.policy}}
		if p := backend.ColdPart(&v); p.Cleaned != c.want {
			t.Errorf("%s: gaps are expected below %d, found %d", name, c.want, p.Cleaned)
		}
	}
}

// TestReadersHaveEqualShares, for any number of them and of partitions.
func TestReadersHaveEqualShares(t *testing.T) {
	for partitions := 1; partitions <= 50; partitions++ {
		topic := &metadata.Topic{ID: metadata.TopicID{255, byte(partitions)}, Shards: make([]metadata.ShardID, partitions)}
		for n := 1; n <= 12; n++ {
			shares := make([]int, n)
			for p := range int32(partitions) {
				shares[backend.ReaderIndex(topic, p, n)]++
			}
			if slices.Max(shares)-slices.Min(shares) > 1 {
				t.Errorf("%d partitions: %v", partitions, shares)
			}
		}
	}
}
