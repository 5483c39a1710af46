package ingesttest

import (
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/wire/wiretest"
	"thermocline/metadata"
	"thermocline/wal/batch"
)

// Batch returns a batch with one record for each value.
func Batch(codec batch.Codec, values ...string) []byte {
	b := batch.NewBuilder(batch.BuilderOptions{Codec: codec})
	now := time.Now().UnixMilli()
	for _, v := range values {
		b.Add(now, []byte("key"), []byte(v))
	}
	return b.Build()
}

// ProduceRequest writes records to one partition.
func ProduceRequest(version int16, row *metadata.Topic, p int32, acks int16, records []byte) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = version, acks, 5000
	t := kmsg.NewProduceRequestTopic()
	t.Topic, t.TopicID = row.Name, row.ID
	rp := kmsg.NewProduceRequestTopicPartition()
	rp.Partition, rp.Records = p, records
	t.Partitions = append(t.Partitions, rp)
	req.Topics = append(req.Topics, t)
	return req
}

// FetchRequest reads the first partitions of a topic, each from its offset, without waiting.
func FetchRequest(version int16, row *metadata.Topic, offsets ...int64) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.SessionEpoch = version, 0, 1, 10<<20, -1
	t := kmsg.NewFetchRequestTopic()
	t.Topic, t.TopicID = row.Name, row.ID
	for p, o := range offsets {
		fp := kmsg.NewFetchRequestTopicPartition()
		fp.Partition, fp.FetchOffset, fp.PartitionMaxBytes, fp.CurrentLeaderEpoch = int32(p), o, 1<<20, -1
		t.Partitions = append(t.Partitions, fp)
	}
	req.Topics = append(req.Topics, t)
	return req
}

// Produced sends a request and returns the response for its first partition.
func Produced(w *wiretest.Client, req *kmsg.ProduceRequest) kmsg.ProduceResponseTopicPartition {
	w.T.Helper()
	return wiretest.Ask[*kmsg.ProduceResponse](w, req).Topics[0].Partitions[0]
}

// SequenceRequest writes one batch of an idempotent producer to partition 0.
func SequenceRequest(row *metadata.Topic, epoch int16, sequence, timeout int32) *kmsg.ProduceRequest {
	p := &batch.Producer{ID: 5001, Epoch: epoch, Sequence: sequence}
	req := ProduceRequest(9, row, 0, -1, batch.NewBuilder(batch.BuilderOptions{Producer: p}).Add(time.Now().UnixMilli(), nil, []byte("v")).Build())
	req.TimeoutMillis = timeout
	return req
}

// WriteSequence sends a SequenceRequest, and returns its offset and error.
func WriteSequence(w *wiretest.Client, row *metadata.Topic, epoch int16, sequence, timeout int32) (int64, *kerr.Error) {
	w.T.Helper()
	p := Produced(w, SequenceRequest(row, epoch, sequence, timeout))
	return p.BaseOffset, kerr.TypedErrorForCode(p.ErrorCode)
}

// Records returns all records of a response.
func Records(r *kmsg.FetchResponse) []byte {
	var all []byte
	for _, t := range r.Topics {
		for _, p := range t.Partitions {
			all = append(all, p.RecordBatches...)
		}
	}
	return all
}
