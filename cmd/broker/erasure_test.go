package broker

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"thermocline/tiering/object"
)

// Nobody asks for it: the deleted half of a batch leaves the bucket, the rest is still read, and the age tells of both.
func TestDeletedRecordsLeaveByThemselves(t *testing.T) {
	t.Parallel()
	brokers := startBrokers(t, 3, "tiering.delete.delay.ms", "200ms", "tiering.erasure.deadline.ms", "4s", "restore.age.ms", "1s")
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].KafkaAddr()), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerLinger(time.Second), kgo.MetadataMinAge(50*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	kept := bytes.Repeat([]byte("kept"), 1000)
	if err := cl.ProduceSync(t.Context(), kgo.StringRecord("a secret"), kgo.SliceRecord(kept)).FirstErr(); err != nil {
		t.Fatal(err)
	}
	state := func(stored, waiting bool) func() error {
		return func() error {
			var found, aged bool
			var failed error
			store := brokers[0].uploads
			err := store.List(t.Context(), "", "", func(i object.Info) bool {
				body := make([]byte, i.Size)
				_, err := store.GetRange(t.Context(), i.Key, 0, body)
				found, failed = found || bytes.Contains(body, []byte("a secret")), errors.Join(failed, err)
				return true
			})
			for _, b := range brokers {
				for _, r := range b.replicas.All() {
					aged = aged || b.upkeep.ErasureAge(r.ID) > 0
				}
			}
			if err = errors.Join(err, failed); err == nil && (found != stored || aged != waiting) {
				err = fmt.Errorf("the record is in the bucket: %v; erasure has an age: %v", found, aged)
			}
			return err
		}
	}
	until(t, state(true, false))
	first := kadm.Offsets{}
	first.AddOffset("t", 0, 1, -1)
	if deleted, err := kadm.NewClient(cl).DeleteRecords(t.Context(), first); err != nil || deleted.Error() != nil {
		t.Fatal(err, deleted)
	}
	until(t, state(true, true))
	until(t, state(false, false))
	cl.AddConsumeTopics("t")
	if found := cl.PollFetches(t.Context()).Records(); len(found) != 1 || found[0].Offset != 1 || !bytes.Equal(found[0].Value, kept) {
		t.Errorf("expected the record at offset 1, found %d records", len(found))
	}
}
