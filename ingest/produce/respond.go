package produce

import (
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/wal/batch"
)

// promptPartitions is the most partitions of a response that is built on a shard's goroutine.
const promptPartitions = 16

// startTimeout marks the end of validation. From here on the request waits for others, and gets
// its response after timeout_ms at the latest, or that long after it has left the lanes.
func (h *Handler) startTimeout(req *request) {
	req.wire.Span.Step("validate")
	req.wire.Waiting()

	if req.msg.Acks == 0 {
		return
	}

	req.results.after(req.timeout(maxTimeout), func() {
		if req.results.expire() {
			h.respond(req)
		}
	})
}

// resumeTimeout is called for each proposal that has left its lane.
func (req *request) resumeTimeout() { req.results.resume(req.timeout(maxTimeout)) }

// respond ends a request whose results are final. It may run on a shard's goroutine, so it does
// not block, and leaves building any but a small, good response to the connection's writer.
func (h *Handler) respond(req *request) {
	req.wire.Span.Step("replicate")
	if req.msg.Acks == 0 {
		respondToNobody(req)
		return
	}

	results := req.results.all
	build := func() kmsg.Response { return h.response(req) }
	if len(results) <= promptPartitions && !slices.ContainsFunc(results, failed) {
		req.wire.FinishPromptly(build)
		return
	}

	if i := slices.IndexFunc(results, closesConnection); i >= 0 {
		req.wire.Abort(results[i].err)
		return
	}

	if !slices.ContainsFunc(results, func(res result) bool { return res.bounced }) {
		req.wire.FinishLater(build)
		return
	}

	// With the next leader in its response, a producer retries without a pause.
	go func() {
		move := backend.Wait{Max: backend.CreationWait}
		handOver := backend.Wait{Max: handOverWait}
		for i := range results {
			if results[i].bounced {
				awaitNextLeader(req.wire.Context(), h.o.Partitions, &results[i], &move, &handOver)
			}
		}

		req.wire.FinishLater(build)
	}()
}

// respondToNobody ends a request with acks=0. A failure closes the connection, since the client
// notices nothing else.
func respondToNobody(req *request) {
	results := req.results.all
	if i := slices.IndexFunc(results, failed); i >= 0 {
		req.wire.Abort(fmt.Errorf("acks=0: %w", results[i].err))
		return
	}
	req.wire.FinishSilent()
}

func failed(res result) bool { return res.err != nil }

func closesConnection(res result) bool { return errors.Is(res.err, errNotSentAgain) }

func (h *Handler) response(req *request) *kmsg.ProduceResponse {
	resp := kmsg.NewPtrProduceResponse()
	resp.Topics = make([]kmsg.ProduceResponseTopic, len(req.msg.Topics))
	hints := leaderHints{partitions: h.o.Partitions, listener: req.wire.Listener()}
	results := req.results.all

	for i := range req.msg.Topics {
		from, to := &req.msg.Topics[i], &resp.Topics[i]
		to.Topic, to.TopicID = from.Topic, from.TopicID
		to.Partitions = make([]kmsg.ProduceResponseTopicPartition, len(from.Partitions))

		for j := range from.Partitions {
			p, res := &to.Partitions[j], &results[j]
			p.Default()
			p.Partition = from.Partitions[j].Partition
			p.BaseOffset = res.base
			p.LogStartOffset = res.logStart
			p.LogAppendTime = res.appendTime

			if res.err != nil {
				req.wire.Failed = true
				req.wire.Span.Fail(res.err)
				setError(p, res.err)
				hints.add(p, res)
			}
		}
		results = results[len(from.Partitions):]
	}

	resp.Brokers = hints.endpoints
	return resp
}

func setError(p *kmsg.ProduceResponseTopicPartition, err error) {
	p.ErrorCode = kafkaerr.Code(err)
	p.ErrorMessage = kafkaerr.Message(err)
	p.BaseOffset, p.LogAppendTime = -1, -1
	switch p.ErrorCode {
	case kerr.CorruptMessage.Code, kerr.MessageTooLarge.Code, kerr.KafkaStorageError.Code, kerr.RequestTimedOut.Code,
		kerr.NotLeaderForPartition.Code, kerr.NotEnoughReplicas.Code, kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicID.Code:
		// The batch was not compared with the log. After other errors, producers use the log start
		// to see whether their earlier records are still there.
		p.LogStartOffset = -1
	}

	if bad, ok := errors.AsType[*batch.RecordsError](err); ok {
		for _, record := range bad.Records {
			e := kmsg.NewProduceResponseTopicPartitionErrorRecord()
			e.RelativeOffset = int32(record.Index)
			e.ErrorMessage = &record.Message
			p.ErrorRecords = append(p.ErrorRecords, e)
		}
	}
}

// leaderHints names the current leaders in one response, and collects their endpoints (KIP-951).
type leaderHints struct {
	partitions *backend.Partitions
	listener   string
	placement  *backend.Placement // made for the first hint
	endpoints  []kmsg.ProduceResponseBroker
}

func (l *leaderHints) add(p *kmsg.ProduceResponseTopicPartition, res *result) {
	if p.ErrorCode != kerr.NotLeaderForPartition.Code || errors.Is(res.err, errStuck) {
		return
	}

	if l.placement == nil {
		l.placement = backend.NewPlacement(l.partitions.On(l.listener))
	}
	leader, epoch, ok := l.partitions.LeaderHint(l.placement, res.topic, p.Partition)
	if !ok {
		return
	}

	p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = leader, epoch
	if slices.ContainsFunc(l.endpoints, func(b kmsg.ProduceResponseBroker) bool { return b.NodeID == leader }) {
		return
	}

	if b, ok := l.partitions.Broker(leader, l.listener); ok {
		l.endpoints = append(l.endpoints, kmsg.ProduceResponseBroker{
			NodeID: leader,
			Host:   b.KafkaHost,
			Port:   b.KafkaPort,
			Rack:   backend.RackOf(b),
		})
	}
}
