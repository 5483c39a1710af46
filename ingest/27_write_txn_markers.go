package ingest

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/internal/backend"
	"thermocline/ingest/partition"
	"thermocline/ingest/wire"
	"thermocline/wal/shard"
)

// WriteTxnMarkers v1-2.
//
// Administrators end with it what hangs in a partition (KIP-664): the transaction that the
// producer has open there, whichever it is. Coordinators here have a way of their own. v2
// tells the version of the transaction, by which Kafka judges the epoch (KIP-1228).
func writeTxnMarkersAPI(s *transactionHandler) wire.API {
	return wire.Handle(wire.API{Key: 27, Name: "WriteTxnMarkers", Min: 1, Max: 2, EntryBytes: 1280}, kmsg.NewPtrWriteTxnMarkersRequest, s.handleWriteTxnMarkers)
}

func (s *transactionHandler) handleWriteTxnMarkers(r *wire.Request, req *kmsg.WriteTxnMarkersRequest) {
	n := 0
	for i := range req.Markers {
		for _, t := range req.Markers[i].Topics {
			n += len(t.Partitions)
		}
	}
	if n > maxMarkers {
		r.Abort(tooMany("partitions", n, maxMarkers))
		return
	}
	may := r.Could(acl.ClusterAction, acl.Cluster) || r.May(acl.Alter, acl.Cluster)
	r.GoFor(metadataWait, func(ctx context.Context) {
		resp := kmsg.NewPtrWriteTxnMarkersResponse()
		slots := make(chan struct{}, maxDeletions)
		var wg sync.WaitGroup
		for i := range req.Markers {
			m := &req.Markers[i]
			rm := kmsg.NewWriteTxnMarkersResponseMarker()
			rm.ProducerID = m.ProducerID
			rm.Topics = make([]kmsg.WriteTxnMarkersResponseMarkerTopic, len(m.Topics))
			for j, t := range m.Topics {
				rm.Topics[j].Topic = t.Topic
				rm.Topics[j].Partitions = make([]kmsg.WriteTxnMarkersResponseMarkerTopicPartition, len(t.Partitions))
				for n, p := range t.Partitions {
					to := &rm.Topics[j].Partitions[n]
					to.Partition = p
					if !may {
						to.ErrorCode = kerr.ClusterAuthorizationFailed.Code
						continue
					}
					slots <- struct{}{}
					wg.Go(func() {
						to.ErrorCode = code(s.writeMarker(ctx, m, t.Topic, p))
						<-slots
					})
				}
			}
			resp.Markers = append(resp.Markers, rm)
		}
		wg.Wait()
		r.Finish(resp)
	})
}

// writeMarker ends what a producer has open in a partition.
func (s *transactionHandler) writeMarker(ctx context.Context, m *kmsg.WriteTxnMarkersRequestMarker, topic string, p int32) error {
	t, _, err := s.leaderView(ctx, topic, p, -1, &backend.Wait{})
	if err != nil {
		return err
	}
	if t.Topic.Mirrored() { // the source ends its transactions, and needs the offset
		return kerr.PolicyViolation
	}
	_, err = shard.DoOne(ctx, t.Replica, shard.ClassControl, backend.CommandBytes, &partition.EndTransaction{
		Key: t.Key, ProducerID: m.ProducerID, Epoch: m.ProducerEpoch, Commit: m.Committed, CoordinatorEpoch: m.CoordinatorEpoch,
	})
	return err
}
