package fetch

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/metadata"
	"thermocline/tiering/format"
)

// randomResponse makes a response in which every field varies.
func randomResponse(rng *rand.Rand) *response {
	a := &response{err: int16(rng.IntN(100)), sessionID: rng.Int32()}
	for range rng.IntN(4) {
		t := topicResponse{topicKey: topicKey{name: fmt.Sprint("topic-", rng.IntN(1000))}}
		t.id[3] = byte(rng.IntN(256))
		for range rng.IntN(5) {
			f := emptyResponse(rng.Int32())
			f.err, f.hw, f.lso, f.logStart = int16(rng.IntN(3)), rng.Int64(), rng.Int64(), rng.Int64()
			f.committed = rng.IntN(2) == 0
			for range rng.IntN(4) {
				f.aborted = append(f.aborted, format.AbortedTransaction{ProducerID: rng.Int64(), FirstOffset: rng.Int64()})
			}
			if rng.IntN(3) == 0 {
				f.preferred = 3
			}
			if rng.IntN(3) == 0 {
				f.diverging.epoch, f.diverging.end = rng.Int32(), rng.Int64()
			}
			if rng.IntN(3) == 0 {
				f.leader.id, f.leader.epoch = rng.Int32(), rng.Int32()
			}
			for range rng.IntN(4) {
				piece := bytes.Repeat([]byte{byte(rng.IntN(256))}, 1+rng.IntN(300))
				f.pieces = append(f.pieces, piece)
				f.bytes += len(piece)
			}
			t.partitions = append(t.partitions, &f)
		}
		a.topics = append(a.topics, t)
	}
	if rng.IntN(2) == 0 {
		a.brokers = []metadata.Broker{{ID: 1, KafkaHost: "h", KafkaPort: 9092}, {ID: 2, KafkaHost: "i", KafkaPort: 9093, Rack: "r"}}
	}
	return a
}

// asKmsg is the same response as kmsg has it.
func asKmsg(a *response, version int16) *kmsg.FetchResponse {
	resp := kmsg.NewPtrFetchResponse()
	resp.Version, resp.ErrorCode, resp.SessionID = version, a.err, a.sessionID
	for _, t := range a.topics {
		kt := kmsg.NewFetchResponseTopic()
		kt.Topic, kt.TopicID = t.name, t.id
		for _, f := range t.partitions {
			p := kmsg.NewFetchResponseTopicPartition()
			p.Partition, p.ErrorCode, p.HighWatermark, p.LastStableOffset, p.LogStartOffset = f.partition, f.err, f.hw, f.lso, f.logStart
			p.PreferredReadReplica = f.preferred
			p.DivergingEpoch.Epoch, p.DivergingEpoch.EndOffset = f.diverging.epoch, f.diverging.end
			p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = f.leader.id, f.leader.epoch
			p.RecordBatches = []byte{}
			if f.committed {
				p.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
				for _, a := range f.aborted {
					k := kmsg.NewFetchResponseTopicPartitionAbortedTransaction()
					k.ProducerID, k.FirstOffset = a.ProducerID, a.FirstOffset
					p.AbortedTransactions = append(p.AbortedTransactions, k)
				}
			}
			for _, piece := range f.pieces {
				p.RecordBatches = append(p.RecordBatches, piece...)
			}
			kt.Partitions = append(kt.Partitions, p)
		}
		resp.Topics = append(resp.Topics, kt)
	}
	for _, b := range a.brokers {
		resp.Brokers = append(resp.Brokers, kmsg.FetchResponseBroker{NodeID: int32(b.ID), Host: b.KafkaHost, Port: b.KafkaPort, Rack: backend.RackOf(b)})
	}
	return resp
}

// TestFetchEncoding compares our encoder with kmsg's for every version.
func TestFetchEncoding(t *testing.T) {
	const seed = 11
	rng := rand.New(rand.NewPCG(seed, 0))
	for version := int16(minVersion); version <= maxVersion; version++ {
		for round := range 200 {
			a := randomResponse(rng)
			e := encoder{version: version, flexible: version >= 12}
			e.response(a)
			head, rest, size := e.buffers()
			got := slices.Clone(head)
			for _, b := range rest {
				got = append(got, b...)
			}
			if size != len(got)-len(head) {
				t.Fatalf("v%d: the rest is said to be %d bytes, found %d", version, size, len(got)-len(head))
			}
			if want := asKmsg(a, version).AppendTo(nil); !bytes.Equal(got, want) {
				t.Fatalf("v%d, round %d, seed %d:\nkmsg % x\nours % x", version, round, seed, want, got)
			}
		}
	}
}
