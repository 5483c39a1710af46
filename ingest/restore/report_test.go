package restore

import (
	"encoding/base64"
	"testing"
	"testing/synctest"
	"time"

	"thermocline/ingest/partition"
	"thermocline/wal/batch"
)

func TestTheNewestRecordIsFoundBeforeUploadsOfMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const producers, written = 3, 5000
		f := newFormer(t)
		key := partition.Key{Topic: f.topic("t", 1).ID}

		for id := int64(1); id <= producers; id++ {
			f.do(1, &partition.BeginTransaction{Key: key, ProducerID: id, Number: 1})
			b := batch.NewBuilder(batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: id}})
			b.Add(written+id, nil, []byte("v"))
			f.do(1, &partition.Produce{Key: key, Batch: b.Build()})
			f.upload(1, true, false)
		}
		for id := int64(1); id <= producers; id++ {
			f.do(1, &partition.EndTransaction{Key: key, ProducerID: id, Number: 1, Commit: true, Partitions: 1})
			f.upload(1, true, false)
		}
		f.cut()

		list, err := looked(t, f.store, time.Time{}).Partitions(t.Context(), f.store)
		f.must(err)
		if len(list) != 2 || list[0].NewestUnixMilli != written+producers || list[1].NewestUnixMilli != -1 {
			t.Errorf("expected the timestamp %d, and none in the empty partition, found %+v", written+producers, list)
		}
		if id := base64.RawURLEncoding.EncodeToString(key.Topic[:]); list[0].TopicID != id {
			t.Errorf("expected the topic's id %s, found %+v", id, list[0])
		}
	})
}
