//go:build differential

package differential

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/localstack/faults"
	"thermocline/wal/batch"
)

// The types of an acknowledgement.
const (
	gap, accept, release, reject, renew int8 = 0, 1, 2, 3, 4
)

const (
	recordLimit  = 1  // the acquire mode
	closeSession = -1 // the session epoch
	// kafkaDelay is what Kafka gets for the work that it does after its response.
	kafkaDelay = 400 * time.Millisecond
)

// script runs one case on one side, and writes down what each response means.
// Its topic, of three partitions, and its group have the same name.
type script struct {
	t       *testing.T
	ctx     context.Context
	side    *Side
	name    string
	lines   []observation
	workers map[string]*worker
	ends    [4]int64 // of the partitions; the last is for one that is added
	// deliveryLimit, if set, has drain end each record that comes for its last attempt.
	deliveryLimit int16
	markers       []int64 // of transactions, in partition 0
}

// observation is what one response means. Its label is the same on both sides.
type observation struct{ label, meaning string }

func (s *script) note(label, format string, args ...any) {
	s.lines = append(s.lines, observation{label, strings.ReplaceAll(fmt.Sprintf(format, args...), s.name, "@")})
}

func ask[R kmsg.Response](s *script, side *Side, req kmsg.Request) R {
	resp, err := side.Ask(s.ctx, req)
	if err != nil {
		s.t.Fatalf("%s: %s: %v, after %v", side.Name, kmsg.NameForKey(req.Key()), err, s.lines)
	}
	return resp.(R)
}

func (s *script) until(what string, cond func() error) {
	if err := faults.Until(s.ctx, what, cond); err != nil {
		s.t.Fatalf("%s: %v", s.side.Name, err)
	}
}

// create makes a topic, and waits until it is served.
func (s *script) create(topic string) {
	s.until("the topic is served", func() error {
		if err := s.side.Create(s.ctx, topic); err != nil {
			return err
		}
		_, err := s.side.Learn(s.ctx)
		if ok, _ := s.side.Serves(s.ctx, []Topic{{topic, 3}}); !ok || s.side.ids[topic] == [16]byte{} {
			return cmp.Or[error](err, kerr.LeaderNotAvailable)
		}
		return nil
	})
}

// set changes the group's settings, given as name=value without "share.".
func (s *script) set(settings ...string) int16 { return s.configure("share.", settings...) }

func (s *script) configure(prefix string, settings ...string) int16 {
	resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: s.name}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: prefix + name, Value: &value})
	}
	req := &kmsg.IncrementalAlterConfigsRequest{Version: 1, Resources: []kmsg.IncrementalAlterConfigsRequestResource{resource}}
	defer func() { <-time.After(kafkaDelay) }()
	return ask[*kmsg.IncrementalAlterConfigsResponse](s, s.side, req).Resources[0].ErrorCode
}

// begin makes a group that reads from the earliest offset, with one member that never fetches.
func (s *script) begin(settings ...string) {
	if !slices.ContainsFunc(settings, func(s string) bool { return strings.HasPrefix(s, "auto.offset.reset") }) {
		settings = append(settings, "auto.offset.reset=earliest")
	}
	if code := s.set(settings...); code != 0 {
		s.t.Fatalf("%s: the settings %v: %v", s.side.Name, settings, kerr.ErrorForCode(code))
	}
	s.worker("idle").join(s.name)
}

func (s *script) produce(partition int32, sizes ...int) {
	for _, n := range sizes {
		s.send(partition, nil, batch.BuilderOptions{}, n)
	}
}

func (s *script) send(partition int32, transaction *string, o batch.BuilderOptions, records int) {
	b := batch.NewBuilder(o)
	for range records {
		b.Add(recordTime+s.ends[partition], nil, []byte("value"))
		s.ends[partition]++
	}
	req := &kmsg.ProduceRequest{Version: 9, TransactionID: transaction, Acks: -1, TimeoutMillis: 9000, Topics: []kmsg.ProduceRequestTopic{
		{Topic: s.name, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: b.Build()}}}}}
	if code := ask[*kmsg.ProduceResponse](s, s.side, req).Topics[0].Partitions[0].ErrorCode; code != 0 {
		s.t.Fatalf("%s: producing: %v", s.side.Name, kerr.ErrorForCode(code))
	}
}

// transact writes a batch to partition 0 in a transaction. The result ends that, and waits for the marker.
func (s *script) transact(records int) (end func(commit bool)) {
	id := fmt.Sprintf("%s-%d", s.name, s.ends[0])
	var p *kmsg.InitProducerIDResponse
	s.until("the transaction has begun", func() error {
		p = ask[*kmsg.InitProducerIDResponse](s, s.side, &kmsg.InitProducerIDRequest{Version: 2, TransactionalID: &id, TransactionTimeoutMillis: 900_000})
		add := &kmsg.AddPartitionsToTxnRequest{Version: 3, TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch,
			Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: s.name, Partitions: []int32{0}}}}
		return kerr.ErrorForCode(cmp.Or(p.ErrorCode, ask[*kmsg.AddPartitionsToTxnResponse](s, s.side, add).Topics[0].Partitions[0].ErrorCode))
	})
	s.send(0, &id, batch.BuilderOptions{Transactional: true, Producer: &batch.Producer{ID: p.ProducerID, Epoch: p.ProducerEpoch}}, records)
	return func(commit bool) {
		req := &kmsg.EndTxnRequest{Version: 3, TransactionalID: id, ProducerID: p.ProducerID, ProducerEpoch: p.ProducerEpoch, Commit: commit}
		s.until("the transaction has ended", func() error {
			err := kerr.ErrorForCode(ask[*kmsg.EndTxnResponse](s, s.side, req).ErrorCode)
			if ok, _ := s.side.Settled(s.ctx, []string{id}); !ok {
				return kerr.ConcurrentTransactions
			}
			return err
		})
		s.markers = append(s.markers, s.ends[0])
		s.ends[0]++
	}
}

func (s *script) deleteRecords(before int64) {
	req := &kmsg.DeleteRecordsRequest{Version: 2, TimeoutMillis: 9000, Topics: []kmsg.DeleteRecordsRequestTopic{
		{Topic: s.name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: before}}}}}
	s.note(fmt.Sprint("delete records before ", before), "%d", ask[*kmsg.DeleteRecordsResponse](s, s.side, req).Topics[0].Partitions[0].ErrorCode)
	<-time.After(kafkaDelay)
}

// offsets notes start offsets and lags: of the named partitions, or of all that the group has.
func (s *script) offsets(label string, partitions ...int32) {
	group := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: s.name}
	if partitions != nil {
		group.Topics = []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: s.name, Partitions: partitions}}
	}
	s.describeOffsets(label, 1, group)
}

// lag notes the lag of partition 0 alone: Kafka's start offset is one write behind.
func (s *script) lag() {
	s.offsets("now", 0)
	last := &s.lines[len(s.lines)-1]
	last.meaning = startOffset.ReplaceAllString(last.meaning, "")
}

var startOffset = regexp.MustCompile(`start \d+ `)

func (s *script) describeOffsets(label string, version int16, group kmsg.DescribeShareGroupOffsetsRequestGroup) {
	req := &kmsg.DescribeShareGroupOffsetsRequest{Version: version, Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{group}}
	got := ask[*kmsg.DescribeShareGroupOffsetsResponse](s, s.side, req).Groups[0]
	var parts []string
	for _, t := range got.Topics {
		for _, p := range t.Partitions {
			parts = append(parts, fmt.Sprintf("%s/%d start %d lag %d%s", t.Topic, p.Partition, p.StartOffset, p.Lag, code(" error", p.ErrorCode)))
		}
	}
	s.note("offsets "+label, "%s", summary(got.ErrorCode, parts))
}

func code(name string, code int16) string {
	if code == 0 {
		return ""
	}
	return fmt.Sprint(name, " ", code)
}

func summary(errorCode int16, parts []string) string {
	slices.Sort(parts)
	if errorCode != 0 {
		parts = slices.Insert(parts, 0, code("error", errorCode))
	}
	return cmp.Or(strings.Join(parts, "; "), "nothing")
}

// worker is a member of the group, with a connection and a share session of its own.
type worker struct {
	*script
	id                 string
	conn               *Side
	epoch, memberEpoch int32
	version            int16
	held               map[int64]int16 // delivery counts of what it has acquired of partition 0
}

func (s *script) worker(id string) *worker {
	if s.workers[id] == nil {
		s.workers[id] = &worker{script: s, id: id, conn: NewSide(s.side.Name, s.side.Addr), version: 2, held: map[int64]int16{}}
		s.t.Cleanup(s.workers[id].conn.Close)
	}
	return s.workers[id]
}

func (w *worker) heartbeat(epoch int32, topics []string) *kmsg.ShareGroupHeartbeatResponse {
	req := &kmsg.ShareGroupHeartbeatRequest{Version: 1, GroupID: w.name, MemberID: w.id, MemberEpoch: epoch, SubscribedTopicNames: topics}
	resp := ask[*kmsg.ShareGroupHeartbeatResponse](w.script, w.conn, req)
	if resp.ErrorCode == 0 {
		w.memberEpoch = resp.MemberEpoch
	}
	return resp
}

// join subscribes, and sends heartbeats until the member has partitions of every topic.
func (w *worker) join(topics ...string) {
	w.until("the member has partitions", func() error {
		resp := w.heartbeat(w.memberEpoch, topics)
		if resp.Assignment == nil || len(resp.Assignment.TopicPartitions) < len(topics) {
			return fmt.Errorf("error code %d, assignment %v", resp.ErrorCode, resp.Assignment)
		}
		return nil
	})
}

type (
	acks        = kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch
	fetchOption = func(*kmsg.ShareFetchRequest)
)

func span(first, last int64, types ...int8) acks {
	return acks{FirstOffset: first, LastOffset: last, AcknowledgeTypes: types}
}

func renews(batches []acks) bool {
	return slices.ContainsFunc(batches, func(b acks) bool { return slices.Contains(b.AcknowledgeTypes, renew) })
}

func atMost(records int32) fetchOption {
	return func(r *kmsg.ShareFetchRequest) { r.MaxRecords = records }
}

func exactly(records int32) fetchOption {
	return func(r *kmsg.ShareFetchRequest) { r.MaxRecords, r.ShareAcquireMode = records, recordLimit }
}

func epoch(n int32) fetchOption {
	return func(r *kmsg.ShareFetchRequest) { r.ShareSessionEpoch = n }
}

func from(partitions ...int32) fetchOption {
	return func(r *kmsg.ShareFetchRequest) {
		r.Topics[0].Partitions = nil
		for _, p := range partitions {
			r.Topics[0].Partitions = append(r.Topics[0].Partitions, kmsg.ShareFetchRequestTopicPartition{Partition: p})
		}
		if partitions == nil {
			r.Topics = nil
		}
	}
}

// with adds acknowledgements. A fetch that renews must ask for no records.
func with(batches ...acks) fetchOption {
	return func(r *kmsg.ShareFetchRequest) {
		p := &r.Topics[0].Partitions[0]
		for _, b := range batches {
			p.AcknowledgementBatches = append(p.AcknowledgementBatches, kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch(b))
		}
		if r.IsRenewAck = renews(batches); r.IsRenewAck {
			r.MaxWaitMillis, r.MinBytes, r.MaxBytes, r.MaxRecords = 0, 0, 0, 0
		}
	}
}

// advance follows the session's epoch as a client does.
func (w *worker) advance(sent int32, errorCode int16) {
	switch {
	case errorCode != 0:
	case sent == closeSession:
		w.epoch = 0
		clear(w.held)
		<-time.After(kafkaDelay)
	default:
		w.epoch = sent + 1
	}
}

// fetch notes what one ShareFetch gives, by default of partition 0.
func (w *worker) fetch(label string, options ...fetchOption) {
	resp := w.shareFetch(options...)
	var parts []string
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			// A partition without news may be left out.
			if news := ranges(w.deliveries(p)) + code(" error", p.ErrorCode) + code(" acknowledge error", p.AcknowledgeErrorCode); news != "" {
				parts = append(parts, fmt.Sprintf("%d:%s", p.Partition, news))
			}
		}
	}
	w.note("fetch "+label, "%s", summary(resp.ErrorCode, parts))
}

func (w *worker) shareFetch(options ...fetchOption) *kmsg.ShareFetchResponse {
	req := &kmsg.ShareFetchRequest{Version: w.version, GroupID: &w.name, MemberID: &w.id, ShareSessionEpoch: w.epoch,
		MaxWaitMillis: int32(kafkaDelay.Milliseconds()), MinBytes: 1, MaxBytes: 1 << 20, MaxRecords: 500, BatchSize: 500,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: w.side.ID(w.name), Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}}}
	for _, o := range options {
		o(req)
	}
	resp := ask[*kmsg.ShareFetchResponse](w.script, w.conn, req)
	w.advance(req.ShareSessionEpoch, resp.ErrorCode)
	total := 0
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			w.skipMarkers(p)
			got := w.deliveries(p)
			total += len(got)
			if p.Partition == 0 {
				maps.Copy(w.held, got)
			}
			if missing := withoutBatch(got, p.Records); missing != nil {
				w.t.Errorf("%s: the offsets %v are acquired, and no batch of the response has them", w.side.Name, missing)
			}
		}
	}
	if req.ShareAcquireMode == recordLimit && total > int(req.MaxRecords) {
		w.t.Errorf("%s: %d records are acquired under a limit of %d", w.side.Name, total, req.MaxRecords)
	}
	return resp
}

// drain fetches until nothing comes, and notes all that came: how much one fetch
// takes is the broker's choice, but not what there is to take.
func (w *worker) drain(label string, options ...fetchOption) {
	all, failures := map[int64]int16{}, ""
	options = append(options, func(r *kmsg.ShareFetchRequest) { r.MaxWaitMillis = 30 })
	// A fetch that meets only aborted records, or a log start that has moved, is empty in Kafka.
	for empty := 0; empty < 4; empty++ {
		resp := w.shareFetch(options...)
		failures += code(" error", resp.ErrorCode)
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				failures += code(" partition error", p.ErrorCode)
				for offset, count := range w.deliveries(p) {
					if _, twice := all[offset]; twice {
						w.t.Fatalf("%s: offset %d is acquired while it is locked, after %v", w.side.Name, offset, w.lines)
					}
					all[offset], empty = count, -1
				}
			}
		}
		w.endLastAttempts()
	}
	w.note("drain "+label, "%s", cmp.Or(strings.TrimSpace(ranges(all)+failures), "nothing"))
}

// endLastAttempts accepts or releases the records that are at the delivery limit. We give a member
// only one of them at a time, so a drain would otherwise stop at the first.
func (w *worker) endLastAttempts() {
	for _, offset := range slices.Sorted(maps.Keys(w.held)) {
		if w.deliveryLimit == 0 || w.held[offset] < w.deliveryLimit {
			continue
		}
		delete(w.held, offset)
		outcome := []int8{accept, release}[offset%2]
		w.unnoted(func() { w.ack("a last attempt", span(offset, offset, outcome)) })
	}
}

// ack notes the response to a ShareAcknowledge for partition 0.
func (w *worker) ack(label string, batches ...acks) {
	w.acknowledge(label, func(*kmsg.ShareAcknowledgeRequest) {}, batches...)
}

func (w *worker) close(label string, batches ...acks) {
	w.acknowledge(label, func(r *kmsg.ShareAcknowledgeRequest) { r.ShareSessionEpoch = closeSession }, batches...)
}

func (w *worker) acknowledge(label string, change func(*kmsg.ShareAcknowledgeRequest), batches ...acks) {
	req := &kmsg.ShareAcknowledgeRequest{Version: w.version, GroupID: &w.name, MemberID: &w.id, ShareSessionEpoch: w.epoch, IsRenewAck: renews(batches)}
	if batches != nil {
		req.Topics = []kmsg.ShareAcknowledgeRequestTopic{{TopicID: w.side.ID(w.name), Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{AcknowledgementBatches: batches}}}}
	}
	change(req)
	resp := ask[*kmsg.ShareAcknowledgeResponse](w.script, w.conn, req)
	w.advance(req.ShareSessionEpoch, resp.ErrorCode)
	var parts []string
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			parts = append(parts, fmt.Sprintf("%d: %s", p.Partition, cmp.Or(code("error", p.ErrorCode), "ok")))
		}
	}
	w.note("acknowledge "+label, "%s", summary(resp.ErrorCode, parts))
}

// skipMarkers acknowledges transactions' markers as gaps, as clients do. Kafka hands them out, and we do not.
func (w *worker) skipMarkers(p kmsg.ShareFetchResponseTopicPartition) {
	var gaps []acks
	for _, marker := range w.markers {
		if slices.ContainsFunc(p.AcquiredRecords, func(r kmsg.ShareFetchResponseTopicPartitionAcquiredRecord) bool {
			return r.FirstOffset <= marker && marker <= r.LastOffset
		}) {
			gaps = append(gaps, span(marker, marker, gap))
		}
	}
	if gaps != nil {
		w.unnoted(func() { w.ack("markers", gaps...) })
	}
}

// unnoted takes steps whose responses may differ.
func (s *script) unnoted(steps func()) {
	n := len(s.lines)
	steps()
	s.lines = s.lines[:n]
}

// deliveries are the delivery counts of the acquired records.
func (s *script) deliveries(p kmsg.ShareFetchResponseTopicPartition) map[int64]int16 {
	out := map[int64]int16{}
	for _, r := range p.AcquiredRecords {
		for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
			if !slices.Contains(s.markers, offset) {
				out[offset] = r.DeliveryCount
			}
		}
	}
	return out
}

// withoutBatch lists the acquired offsets that lie in none of the batches.
func withoutBatch(acquired map[int64]int16, records []byte) []int64 {
	left := maps.Clone(acquired)
	for b, rest, err := batch.Next(records); err == nil; b, rest, err = batch.Next(rest) {
		maps.DeleteFunc(left, func(offset int64, _ int16) bool { return b.BaseOffset() <= offset && offset <= b.LastOffset() })
	}
	return slices.Sorted(maps.Keys(left))
}

// ranges writes offsets and their delivery counts in the shortest way: " 0-9x1 12-12x2".
func ranges(counts map[int64]int16) string {
	var out strings.Builder
	for _, first := range slices.Sorted(maps.Keys(counts)) {
		if counts[first-1] == counts[first] {
			continue
		}
		last := first
		for counts[last+1] == counts[first] {
			last++
		}
		fmt.Fprintf(&out, " %d-%dx%d", first, last, counts[first])
	}
	return out.String()
}
