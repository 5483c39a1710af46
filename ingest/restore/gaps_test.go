package restore

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

func TestDamagedCheckpointOfAPastMomentIsAGap(t *testing.T) {
	for _, number := range []uint64{2, 3} {
		synctest.Test(t, func(t *testing.T) {
			f, _, times := sixSegments(t)
			key := strings.TrimPrefix(format.CutKey(cluster, number), cluster+"/")
			f.lose(key)
			f.put(key, []byte("cut short"))
			p := looked(t, f.store, times[number-1])
			if want := fmt.Sprintf("checkpoint %d cannot be read", number); len(p.Gaps) != 1 || !strings.Contains(p.Gaps[0].Reason, want) {
				t.Errorf("expected the gap %q, found %v", want, p.Gaps)
			}
		})
	}
}

// No shard has both topics of a name, so only timestamps tell which is the later one.
func TestTopicThatIsLeftOutByAGuessIsAGap(t *testing.T) {
	for records := range 2 {
		synctest.Test(t, func(t *testing.T) {
			f := newFormer(t)
			first, err := metadata.CreateTopic(t.Context(), f.meta, metadata.Topic{Name: "t", ID: metadata.TopicID{1}, Shards: []metadata.ShardID{1}})
			f.must(err)
			f.do(1, &partition.CreatePartition{Key: partition.Key{Topic: first.ID}, Name: "t"})
			if records > 0 {
				f.add(1, partition.Key{Topic: first.ID}, records)
				f.upload(1, true, false)
			}
			f.checkpoint()
			second := partition.Key{Topic: metadata.TopicID{2}}
			f.do(2, &partition.CreatePartition{Key: second, Name: "t"})
			f.add(2, second, 5)
			f.upload(2, true, false)
			p := looked(t, f.store, time.Time{})
			if got := bounds(t, p, "t"); got[1] != 5 || len(gapsOf(p, "t", -1)) != records {
				t.Errorf("the first topic has %d records: offsets %v, gaps %v", records, got, p.Gaps)
			}
		})
	}
}
