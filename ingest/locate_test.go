package ingest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// outOfService is a replica whose log has failed.
type outOfService struct {
	Replica
	why error
}

func (outOfService) Leadership() shard.Leadership { return shard.Leadership{} }
func (r outOfService) Failed() error              { return fmt.Errorf("%w: %w", shard.ErrStopped, r.why) }

// A producer that asks a broker whose log is out of service is told why, beside
// the code that makes it look for another leader.
func TestOutOfServiceSaysWhy(t *testing.T) {
	for _, why := range []error{errors.New("free space on the volume, then restart the broker"), batch.ErrCorrupt, partition.ErrUnknownPartition} {
		err := (&target{replica: outOfService{why: why}}).leads()
		if got := kerrOf(err); got != kerr.NotLeaderForPartition {
			t.Errorf("%v: expected NOT_LEADER_OR_FOLLOWER, found %v", why, got)
		}
		if text := message(err); text == nil || !strings.Contains(*text, why.Error()) {
			t.Errorf("expected a text that says what to do, found %v", err)
		}
	}
}

// Each thing that ends the wait for a frozen partition wakes it: its patience here is an hour.
func TestWaitForAMoveIsWoken(t *testing.T) {
	for name, end := range map[string]func(*fakeCluster, *fakeReplica, *metadata.Topic) error{
		"it is kept": func(_ *fakeCluster, r *fakeReplica, _ *metadata.Topic) error {
			return r.command(&partition.Decide{Transfer: partition.Transfer{Shard: 9, Number: 1}}).Err
		},
		"it is elsewhere": func(c *fakeCluster, _ *fakeReplica, row *metadata.Topic) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.topics[row.ID] = row.Clone()
			c.topics[row.ID].Moved(0, 9, 1000)
			close(c.changed)
			return nil
		},
		"another broker leads": func(_ *fakeCluster, r *fakeReplica, _ *metadata.Topic) error {
			r.change(func() { r.lead.Ready = false })
			(*r.subscriber.Load())(r.Leadership())
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			server, row, _ := twoShards(t, nil)
			c, r := server.cluster, server.cluster.replicas[1]
			s := &partitions{cluster: c, replicas: c}
			where, err := s.locate(row, 0)
			err = errors.Join(err, r.command(&partition.Freeze{To: 9, Keys: []partition.Key{where.key}}).Err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			looks := 0
			woken := s.await(ctx, where, &patience{most: time.Hour}, func(at target) bool {
				placed := s.placed(at, true)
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
