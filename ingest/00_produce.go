package ingest

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/acl"
	"thermocline/ingest/mirrored"
	"thermocline/ingest/partition"
	"thermocline/ingest/quota"
	"thermocline/ingest/wire"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/wal/batch"
	"thermocline/wal/shard"
)

// Produce v0-13 advertised, v3-13 served.
//
// Old librdkafka looks for version 0 to find out whether a broker knows the
// codecs, so 0 to 2 are advertised; a request of them closes the connection.
// v7 brings zstd, v8 record_errors (KIP-467), v9 flexible encoding, v10 leader
// hints (KIP-951), v13 topic ids in place of names.
//
// A request: shape check (wire.ProduceShape), kmsg decode in which the batches
// stay slices of the frame, the gate for each batch, one shard.Proposal for
// all batches of a shard, and an answer once every shard has said what became of it.
// The frame is given back as soon as every shard has copied its batches. From v12 on a
// transactional batch adds its partition to the transaction (KIP-890); v11 knows
// TRANSACTION_ABORTABLE.
func produceAPI(s *produceHandler) wire.API {
	return wire.Handle(wire.API{Key: 0, Name: "Produce", Min: 0, Served: 3, Max: 13, Records: true, Shape: wire.ProduceShape}, kmsg.NewPtrProduceRequest, s.handleProduce)
}

// zstdProduce is the first version in which a producer may use zstd.
const zstdProduce = 7

// produceHandler takes records to the shards that this broker leads.
type produceHandler struct {
	*partitions
	*brokerSettings
	transactions Transactions
	wire         *wire.Server
	stats        *recordCounters
}

func (s *produceHandler) handleProduce(r *wire.Request, req *kmsg.ProduceRequest) {
	r.Trace(s.cfg.Tracer)
	op := &produceOp{srv: s, r: r, req: req, waiting: 1}
	op.overdrawn = !r.Afford(quota.Produce, float64(r.Size))
	n := 0
	for i := range req.Topics {
		n += len(req.Topics[i].Partitions)
		r.Keeps += len(req.Topics[i].Topic) + (1+len(req.Topics[i].Partitions))*produceEntryBytes
	}
	defer op.forgetRecords()
	op.results = make([]produceResult, n)
	op.unpack = unpackedBase + unpackedFactor*r.Size
	if err := checkProduce(r, req); err != nil {
		op.refuseAll(err)
		op.finish()
		return
	}
	// A partition that was created just now may not be in its shard's state yet, and one
	// that moves takes nothing for a moment. The others do not wait for them.
	var groups []produceGroup
	var late bool
	if mirrored.Marked(req) {
		groups = op.gateCopies()
	} else {
		groups, late = op.gate(nil)
	}
	r.Span.Step("validate")
	r.Waiting()
	if req.Acks != 0 {
		op.mu.Lock()
		op.timer = time.AfterFunc(min(op.timeout(), maxProduceWait), op.timedOut)
		op.mu.Unlock()
	}
	op.propose(groups)
	op.join()
	if late {
		groups, _ = op.gate(&patience{most: creationWait, writes: true})
		op.propose(groups)
		op.join()
	}
	op.outcome(&produceGroup{}, nil) // the handler itself is not waited for any more
}

// forgetRecords takes out of the request what its answer does not need: that may wait for long,
// and must not keep the frame alive.
func (op *produceOp) forgetRecords() {
	op.req.TransactionID, op.req.UnknownTags = nil, kmsg.Tags{}
	for i := range op.req.Topics {
		t := &op.req.Topics[i]
		t.UnknownTags = kmsg.Tags{}
		for j := range t.Partitions {
			t.Partitions[j].Records, t.Partitions[j].UnknownTags = nil, kmsg.Tags{}
		}
	}
}

// checkProduce refuses a whole request.
func checkProduce(r *wire.Request, req *kmsg.ProduceRequest) error {
	if id := req.TransactionID; id != nil && hasTransactional(req) && !r.May(acl.Write, acl.TransactionalID(*id)) {
		return kerr.TransactionalIDAuthorizationFailed
	}
	if mirrored.Marked(req) && !r.May(acl.Alter, acl.Cluster) { // such batches pass no gate for producers
		return kerr.ClusterAuthorizationFailed
	}
	if req.Acks < -1 || req.Acks > 1 {
		return refuse(kerr.InvalidRequiredAcks, fmt.Sprintf("acks is %d: write -1, 0 or 1", req.Acks))
	}
	return nil
}

func hasTransactional(req *kmsg.ProduceRequest) bool {
	for i := range req.Topics {
		for j := range req.Topics[i].Partitions {
			if b, _, err := batch.Next(req.Topics[i].Partitions[j].Records); err == nil && b.IsTransactional() {
				return true
			}
		}
	}
	return false
}

// produceResult is one partition's fate.
type produceResult struct {
	done       bool
	late       bool // its shard does not know the partition yet
	bounced    bool // its shard has sent it elsewhere, after it had passed the gate
	err        error
	row        *metadata.Topic // nil while not located
	base       int64
	logStart   int64
	appendTime int64
	place      sequenced
	minInsync  int // 0 unless acks=all
}

// requireReplicas holds a write with acks=all to min.insync.replicas, now and when it is answered.
func (res *produceResult) requireReplicas(r Replica, acks int16, minInsync int) error {
	if shard.Acks(acks) == shard.AcksAll {
		res.minInsync = minInsync
	}
	return res.lacksReplicas(r, kerr.NotEnoughReplicas)
}

// lacksReplicas returns k if a record would be acknowledged with fewer copies than its
// topic asks for.
func (res *produceResult) lacksReplicas(r Replica, k *kerr.Error) error {
	if res.minInsync <= 1 {
		return nil
	}
	if n := r.Copies(); n < res.minInsync {
		return refuse(k, fmt.Sprintf("%d replicas are in sync, min.insync.replicas is %d", n, res.minInsync))
	}
	return nil
}

// produceGroup is what goes to one shard as one proposal.
type produceGroup struct {
	op       *produceOp
	replica  Replica
	commands []any
	results  []int // index of each command's result; -1: it has none of its own
	bytes    int
	proposal *shard.Proposal
	until    time.Time // how long it may wait for room in the shard's queue
}

// produceOp is one produce request under way. mu guards results, waiting and
// answered: shards tell from their own goroutines.
type produceOp struct {
	srv    *produceHandler
	r      *wire.Request
	req    *kmsg.ProduceRequest
	unpack int // bytes that further batches may decompress to
	place  *placement
	// badRecords is how many records the refusals name so far.
	badRecords int
	// joining are batches whose transaction is not open in their partition yet.
	joining []joiningBatch
	// overdrawn says that the sender is too far beyond his quota for any batch to be taken.
	overdrawn bool

	mu       sync.Mutex
	results  []produceResult
	waiting  int // groups whose outcomes are not known, and the handler itself
	answered bool
	timer    *time.Timer
}

func (op *produceOp) refuseAll(err error) {
	for i := range op.results {
		op.results[i] = produceResult{done: true, err: err, base: -1, logStart: -1, appendTime: -1}
	}
}

func (op *produceOp) timeout() time.Duration {
	return max(time.Duration(op.req.TimeoutMillis)*time.Millisecond, 0)
}

// gate checks every batch and sorts them into groups by shard. Without patience
// it leaves out what is late, and says so; with it, it takes only that.
func (op *produceOp) gate(wait *patience) (groups []produceGroup, late bool) {
	now := op.srv.cfg.Now().UnixMilli()
	commands := make([]partition.Produce, 0, len(op.results))
	i := -1
	for ti := range op.req.Topics {
		t := &op.req.Topics[ti]
		row, err := op.topic(t)
		if err == nil {
			err = takesProducers(row)
			if len(op.req.Topics) == 1 {
				op.r.Span.Set(slog.String("messaging.destination.name", row.Name))
			}
		}
		for pi := range t.Partitions {
			if i++; wait != nil && !op.results[i].late {
				continue
			}
			res := produceResult{base: -1, logStart: -1, appendTime: -1, err: err, place: sequencedOf(t, &t.Partitions[pi])}
			cmd, where := partition.Produce{}, target{}
			if err == nil {
				cmd, where, res.err = op.gateOne(row, &t.Partitions[pi], now, wait, &res)
			}
			res.row = where.row
			res.late = res.err == errLate
			late = late || res.late
			if res.done = res.err != nil && !res.late; res.done {
				clientOf(op.r).refusals.note(res.place, res.err)
			}
			op.mu.Lock()
			if !op.answered {
				op.results[i] = res
			}
			op.mu.Unlock()
			if res.err != nil {
				continue
			}
			commands = append(commands, cmd)
			if cmd := &commands[len(commands)-1]; cmd.Batch.IsTransactional() && !isOpen(&where, cmd.Batch) {
				op.joining = append(op.joining, joiningBatch{cmd, where, i})
			} else {
				groups = addTo(groups, cmd, len(cmd.Batch), where.replica, i)
			}
		}
	}
	return groups, late
}

// topic finds a topic that the sender may write to now.
func (op *produceOp) topic(t *kmsg.ProduceRequestTopic) (*metadata.Topic, error) {
	row, err := op.srv.topicFor(op.r, acl.Write, t.Topic, t.TopicID, op.req.Version >= 13)
	if err == nil && op.overdrawn { // not THROTTLING_QUOTA_EXCEEDED, which producers do not expect
		return nil, refuse(kerr.RequestTimedOut, "far beyond producer_byte_rate, nothing is written: wait for the throttle time")
	}
	return row, err
}

// takesProducers refuses the topics that others write to.
func takesProducers(row *metadata.Topic) error {
	if row.Mirrored() {
		return refuse(kerr.PolicyViolation, fmt.Sprintf("topic %q is a mirror: it takes producers after `thermocline mirror --cut-over`", row.Name))
	}
	return notInternal(row)
}

// gateCopies is gate for a request that brings batches of another cluster.
func (op *produceOp) gateCopies() (groups []produceGroup) {
	gate := mirrored.Gate{Unpack: op.unpack}
	i := 0
	for _, t := range op.req.Topics {
		for _, p := range t.Partitions {
			var list []batch.Batch
			res := &op.results[i]
			*res = produceResult{base: -1, logStart: -1, appendTime: -1}
			res.place.partition, res.place.producer = p.Partition, batch.NoProducer // offsets keep the order
			where, err := op.mirror(&t, p.Partition)
			if err == nil {
				err = res.requireReplicas(where.replica, op.req.Acks, op.srv.effective(where.row).MinInsync)
			}
			if err == nil {
				list, err = gate.Split(p.Records)
			}
			res.done, res.err, res.row = err != nil, err, where.row
			for n, b := range list {
				result := -1
				if n == len(list)-1 { // it is appended only if all before it are there
					result = i
				}
				groups = addTo(groups, &partition.Copy{Key: where.key, Batch: b}, len(b), where.replica, result)
				op.srv.stats.taken(b)
			}
			i++
		}
	}
	return groups
}

// mirror finds a partition that takes copies and is led here.
func (op *produceOp) mirror(t *kmsg.ProduceRequestTopic, p int32) (target, error) {
	row, err := op.topic(t)
	if err != nil {
		return target{}, err
	}
	if !row.Mirrored() {
		return target{}, refuse(kerr.PolicyViolation, fmt.Sprintf("topic %q is no mirror, or has been cut over", row.Name))
	}
	where, err := op.srv.locate(row, p)
	if err == nil {
		err = where.leads()
	}
	return where, err
}

// errLate says that a partition's shard cannot take it yet.
var errLate = errors.New("ingest: the partition is not in its shard's state yet")

// gateOne takes one partition's batch through the gate.
func (op *produceOp) gateOne(row *metadata.Topic, p *kmsg.ProduceRequestTopicPartition, now int64, wait *patience, res *produceResult) (partition.Produce, target, error) {
	where, err := op.srv.locate(row, p.Partition)
	if err == nil {
		err = op.awaitLeader(&where, wait)
	}
	if err != nil {
		return partition.Produce{}, where, err
	}
	v, ok := where.replica.State().View(where.key)
	if ok = ok && !v.Frozen; !ok && wait == nil {
		return partition.Produce{}, where, errLate
	}
	if !ok {
		if v, err = op.await(&where, wait); err != nil {
			return partition.Produce{}, where, err
		}
	}
	b, err := onlyBatch(p.Records, op.req)
	if err != nil {
		return partition.Produce{}, where, err
	}
	if err := clientOf(op.r).refusals.check(res.place, where.replica.State(), where.key); err != nil {
		return partition.Produce{}, where, err
	}
	e := op.srv.effective(row)
	if err := res.requireReplicas(where.replica, op.req.Acks, e.MinInsync); err != nil {
		return partition.Produce{}, where, err
	}
	res.logStart = v.LogStart
	b, info, err := op.checkBatch(&e, b, now, res)
	newEpoch := err == nil && b.IsTransactional() && op.req.Version >= implicitPartitions
	return partition.Produce{Key: where.key, Batch: b, Info: info, NewEpoch: newEpoch}, where, err
}

// checkBatch takes a batch through the gate, within what the request may decompress to.
func (op *produceOp) checkBatch(e *settings.Topic, b batch.Batch, now int64, res *produceResult) (batch.Batch, batch.Info, error) {
	if err := op.r.Context().Err(); err != nil {
		return nil, batch.Info{}, err // the server closes: the batch is to be sent again
	}
	if op.unpack <= 0 {
		return nil, batch.Info{}, refuse(kerr.MessageTooLarge, "the request's batches are too large in all when decompressed")
	}
	o := batch.GateOptions{
		MaxBytes: e.MaxMessageBytes, MaxUncompressed: min(op.srv.cfg.MaxUncompressed, op.unpack), LogAppendTime: e.LogAppendTime, NowUnixMilli: now,
		TimestampBeforeMax: e.TimestampBeforeMax, TimestampAfterMax: e.TimestampAfterMax,
		Codec: e.Codec, CompressionLevel: e.Level, KeysRequired: e.Compacted,
	}
	b, info, err := batch.Gate(b, &o)
	op.unpack -= info.Uncompressed
	if err != nil {
		op.limitBadRecords(err)
		return nil, info, err
	}
	if e.LogAppendTime {
		res.appendTime = now
	}
	op.srv.stats.taken(b)
	return b, info, nil
}

// limitBadRecords leaves a refusal its first record alone once the request has named
// maxBadRecords, and counts what stays until the answer has left.
func (op *produceOp) limitBadRecords(err error) {
	bad, ok := errors.AsType[*batch.RecordsError](err)
	if !ok {
		return
	}
	if op.badRecords >= maxBadRecords && len(bad.Records) > 1 {
		bad.Records = []batch.RecordError{bad.Records[0]}
	}
	op.badRecords += len(bad.Records)
	op.r.Announce(len(bad.Records) * badRecordBytes)
}

// taken counts a batch that has passed its gate.
func (c *recordCounters) taken(b batch.Batch) {
	c.batchesIn.Add(1)
	c.recordsIn.Add(int64(b.Count()))
	c.recordBytesIn.Add(int64(len(b)))
}

// onlyBatch returns the one batch that a partition of a request must hold.
func onlyBatch(records []byte, req *kmsg.ProduceRequest) (batch.Batch, error) {
	if len(records) == 0 {
		return nil, refuse(kerr.InvalidRecord, "expected one record batch, found none")
	}
	b, rest, err := batch.Next(records)
	switch {
	case errors.Is(err, batch.ErrTruncated): // what is cut off is no batch, says Kafka
		return nil, refuse(kerr.InvalidRecord, "expected one record batch, found a part of one")
	case errors.Is(err, batch.ErrMagic) && batch.Batch(records).Magic() > batch.Magic: // a format of the future
		return nil, refuse(kerr.CorruptMessage, "expected record format 2, found a later one")
	case err != nil:
		return nil, err
	case b.Codec() == batch.Zstd && req.Version < zstdProduce:
		return nil, refuse(kerr.UnsupportedCompressionType, "zstd needs Produce version 7 or later")
	case len(rest) > 0:
		return nil, refuse(kerr.InvalidRecord, "expected one record batch per partition, found more")
	case b.IsControl():
		return nil, refuse(kerr.InvalidRecord, "clients may not write control batches")
	case b.IsTransactional() && req.TransactionID == nil:
		return nil, refuse(kerr.TransactionalIDAuthorizationFailed, "a transactional batch in a request without a transactional id")
	}
	return b, nil
}

// addTo puts a command into its shard's group.
func addTo(groups []produceGroup, cmd any, bytes int, replica Replica, result int) []produceGroup {
	var g *produceGroup
	for i := range groups {
		if groups[i].replica == replica {
			g = &groups[i]
		}
	}
	if g == nil {
		groups = append(groups, produceGroup{replica: replica})
		g = &groups[len(groups)-1]
	}
	g.commands = append(g.commands, cmd)
	g.results = append(g.results, result)
	g.bytes += bytes
	return groups
}

// propose hands every group to its shard, or to the lane of those that wait for it.
func (op *produceOp) propose(groups []produceGroup) {
	op.mu.Lock()
	op.waiting += len(groups)
	op.mu.Unlock()
	until := time.Now().Add(min(queueWait, max(op.timeout(), queuePoll)))
	for i := range groups {
		g := &groups[i]
		op.r.Hold()
		g.op, g.until = op, until
		g.proposal = &shard.Proposal{
			Commands: g.commands, Bytes: g.bytes, Acks: shard.Acks(op.req.Acks),
			Copied: op.r.Release,
			Done:   g.done,
		}
		if op.r.Span != nil {
			g.trace()
		}
		clientOf(op.r).lanes.propose(g)
	}
}

// trace adds the time until the shard has answered to the request's span.
func (g *produceGroup) trace() {
	id, done := g.replica.State().Manifest().Shard, g.proposal.Done
	g.proposal.Done = func(out []shard.Outcome) {
		g.op.r.Span.Branch("shard", slog.Int("thermocline.shard", int(id)), slog.Int("thermocline.bytes", g.bytes))
		done(out)
	}
}

// refused is the same outcome for n commands.
func refused(n int, err error) []shard.Outcome {
	out := make([]shard.Outcome, n)
	for i := range out {
		out[i].Err = err
	}
	return out
}

// done takes the shard's answer. A leader that was deposed, and does not know, has missed batches
// and markers, and finds fault with what follows them. Producers would abort for that, or write
// again under a new epoch: so they hear it only once a quorum has confirmed the leader.
func (g *produceGroup) done(outcomes []shard.Outcome) {
	for i, at := range g.results { // at once: the connection's next batches do not wait for the quorum
		if err := g.failure(outcomes, i); err != nil && at >= 0 {
			clientOf(g.op.r).refusals.note(g.op.results[at].place, err)
		}
	}
	if !slices.ContainsFunc(outcomes, outOfStep) {
		g.op.outcome(g, outcomes)
		return
	}
	g.replica.ReadIndex(func(err error) {
		for i := range outcomes {
			if err != nil && outOfStep(outcomes[i]) {
				outcomes[i].Err = err
			}
		}
		g.op.outcome(g, outcomes)
	})
}

// outOfStep tells the refusals of what does not follow its producer's last item in the log.
func outOfStep(o shard.Outcome) bool {
	return o.Err != nil && (errors.Is(o.Err, partition.ErrOutOfOrderSequence) ||
		errors.Is(o.Err, partition.ErrTransactionOpen) || errors.Is(o.Err, partition.ErrNoTransaction))
}

// outcome records what has become of a group.
func (op *produceOp) outcome(g *produceGroup, outcomes []shard.Outcome) {
	op.mu.Lock()
	if op.answered {
		op.mu.Unlock()
		return
	}
	for i, at := range g.results {
		if at < 0 {
			continue
		}
		res := &op.results[at]
		res.done, res.err = true, g.failure(outcomes, i)
		res.bounced = res.err != nil && code(res.err) == kerr.NotLeaderForPartition.Code
		if pr, ok := outcomes[i].Result.(partition.ProduceResult); ok && res.err == nil {
			res.base, res.logStart = pr.BaseOffset, pr.LogStart
			res.err = res.lacksReplicas(g.replica, kerr.NotEnoughReplicasAfterAppend)
		}
	}
	op.waiting--
	last := op.waiting == 0
	op.answered = last
	op.mu.Unlock()
	if last {
		op.finish()
	}
}

// timedOut answers with what is known by now.
func (op *produceOp) timedOut() {
	op.mu.Lock()
	defer op.mu.Unlock()
	if op.answered {
		return
	}
	op.answered = true
	for i := range op.results {
		if !op.results[i].done {
			op.results[i].err = kerr.RequestTimedOut
		}
	}
	op.finish()
}

// finish answers. Results do not change any more.
func (op *produceOp) finish() {
	op.r.Span.Step("replicate")
	if op.timer != nil {
		op.timer.Stop()
	}
	if op.req.Acks != 0 {
		op.answerWithLeaders()
		return
	}
	// Nobody listens: closing the connection is the only way to tell of an error.
	for i := range op.results {
		if err := op.results[i].err; err != nil {
			op.r.Abort(fmt.Errorf("acks=0: %w", err))
			return
		}
	}
	op.r.FinishSilent()
}

// withoutLogStart tells whether an error's answer leaves the log start out:
// where the batch was not compared with the log. Of others producers use it, to
// see whether what they wrote before is still there.
func withoutLogStart(code int16) bool {
	switch code {
	case kerr.CorruptMessage.Code, kerr.MessageTooLarge.Code, kerr.KafkaStorageError.Code, kerr.RequestTimedOut.Code,
		kerr.NotLeaderForPartition.Code, kerr.NotEnoughReplicas.Code, kerr.UnknownTopicOrPartition.Code, kerr.UnknownTopicID.Code:
		return true
	}
	return false
}

// answer builds the response; it runs on the connection's writer.
func (op *produceOp) answer() kmsg.Response {
	resp := kmsg.NewPtrProduceResponse()
	resp.Topics = make([]kmsg.ProduceResponseTopic, len(op.req.Topics))
	i := 0
	for ti := range op.req.Topics {
		from, to := &op.req.Topics[ti], &resp.Topics[ti]
		to.Topic, to.TopicID = from.Topic, from.TopicID
		to.Partitions = make([]kmsg.ProduceResponseTopicPartition, len(from.Partitions))
		for pi := range from.Partitions {
			p := &to.Partitions[pi]
			p.Default()
			p.Partition = from.Partitions[pi].Partition
			op.fill(resp, p, &op.results[i])
			i++
		}
	}
	return resp
}

// fill writes one partition's result.
func (op *produceOp) fill(resp *kmsg.ProduceResponse, p *kmsg.ProduceResponseTopicPartition, res *produceResult) {
	p.BaseOffset, p.LogStartOffset, p.LogAppendTime = res.base, res.logStart, res.appendTime
	if res.err == nil {
		return
	}
	op.r.Failed = true
	op.r.Span.Fail(res.err)
	p.ErrorCode, p.ErrorMessage = code(res.err), message(res.err)
	p.BaseOffset, p.LogAppendTime = -1, -1
	if withoutLogStart(p.ErrorCode) {
		p.LogStartOffset = -1
	}
	var records *batch.RecordsError
	if errors.As(res.err, &records) {
		for _, re := range records.Records {
			er := kmsg.NewProduceResponseTopicPartitionErrorRecord()
			er.RelativeOffset, er.ErrorMessage = int32(re.Index), &re.Message
			p.ErrorRecords = append(p.ErrorRecords, er)
		}
	}
	if p.ErrorCode != kerr.NotLeaderForPartition.Code || errors.Is(res.err, errStuck) {
		return
	}
	if op.place == nil {
		op.place = newPlacement(op.srv.on(op.r.Listener()))
	}
	leader, epoch, ok := op.srv.leaderHint(op.place, res.row, p.Partition)
	if !ok {
		return
	}
	p.CurrentLeader.LeaderID, p.CurrentLeader.LeaderEpoch = leader, epoch
	for i := range resp.Brokers {
		if resp.Brokers[i].NodeID == leader {
			return
		}
	}
	if b, ok := op.srv.broker(leader, op.r.Listener()); ok {
		resp.Brokers = append(resp.Brokers, kmsg.ProduceResponseBroker{NodeID: leader, Host: b.KafkaHost, Port: b.KafkaPort, Rack: rackOf(b)})
	}
}
