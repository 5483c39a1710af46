package produce

import (
	"errors"
	"fmt"
	"log/slog"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/internal/backend"
	"thermocline/ingest/internal/kafkaerr"
	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/wal/batch"
)

// validated sorts the batches of a request by what they need next. Those that have failed are in
// the request's results only.
type validated struct {
	ready   []proposal
	joining []joiningBatch
	late    []entry
	// commands has the room for all commands, so that they take one allocation.
	commands []partition.Produce
}

// entry is one partition of a request.
type entry struct {
	topic     *kmsg.ProduceRequestTopic
	partition *kmsg.ProduceRequestTopicPartition
	result    int // the index in the request's results
}

// validator checks the batches of one request, within what the request may cost.
type validator struct {
	h   *Handler
	req *request
	now int64 // in Unix milliseconds
	// wait is nil in the first round, which does not wait for late partitions.
	wait         *backend.Wait
	decompressed int // bytes so far
	badRecords   int // named in errors so far
}

func (h *Handler) newValidator(req *request) validator { return validator{h: h, req: req} }

// validate checks every batch of the request, without waiting for anything.
func (v *validator) validate() validated {
	v.now = v.h.o.Now().UnixMilli()
	topics := v.req.msg.Topics
	out := validated{commands: make([]partition.Produce, 0, len(v.req.results.all))}

	n := 0
	for i := range topics {
		t := &topics[i]
		topic, err := v.topic(t)
		for j := range t.Partitions {
			v.add(&out, entry{topic: t, partition: &t.Partitions[j], result: n}, topic, err)
			n++
		}
	}
	return out
}

// validateLate checks the batches that were late, and waits for their partitions.
func (v *validator) validateLate(late []entry) validated {
	v.now = v.h.o.Now().UnixMilli()
	v.wait = &backend.Wait{Max: backend.CreationWait, Writes: true}
	out := validated{commands: make([]partition.Produce, 0, len(late))}

	for _, e := range late {
		topic, err := v.topic(e.topic)
		v.add(&out, e, topic, err)
	}
	return out
}

// topic finds a topic that takes batches from this producer.
func (v *validator) topic(t *kmsg.ProduceRequestTopic) (*metadata.Topic, error) {
	topic, err := v.h.writableTopic(v.req, t)
	if err != nil {
		return nil, err
	}

	if len(v.req.msg.Topics) == 1 {
		v.req.wire.Span.Set(slog.String("messaging.destination.name", topic.Name))
	}
	if topic.Mirrored() {
		return nil, kafkaerr.New(kerr.PolicyViolation, fmt.Sprintf("topic %q is a mirror: it takes producers after `thermocline mirror --cut-over`", topic.Name))
	}
	return topic, backend.NotInternal(topic)
}

// add validates one entry, unless its topic has failed with err, and sorts it into out.
func (v *validator) add(out *validated, e entry, topic *metadata.Topic, err error) {
	res := newResult(sequenceOf(e.topic, e.partition))
	var target backend.Target
	var logStart int64
	var command partition.Produce
	if err == nil {
		target, logStart, err = v.locate(topic, e.partition.Partition)
		res.topic = target.Topic
	}
	if err == nil {
		command, err = v.check(&target, logStart, e.partition.Records, &res)
	}

	switch {
	case err == nil:
		out.commands = append(out.commands, command)
		out.accept(&out.commands[len(out.commands)-1], &target, e.result)
	case errors.Is(err, errLate):
		out.late = append(out.late, e)
	default:
		res.done, res.err = true, err
		v.req.conn.refusals.note(res.sequence, err)
	}

	v.req.results.set(e.result, &res)
}

func (out *validated) accept(command *partition.Produce, target *backend.Target, result int) {
	transactional := command.Batch.IsTransactional()
	if transactional {
		command.Transaction = openTransaction(target, command.Batch)
	}

	if transactional && command.Transaction == 0 {
		out.joining = append(out.joining, joiningBatch{command: command, target: *target, result: result})
	} else {
		out.ready = addCommand(out.ready, target, command, len(command.Batch), result)
	}
}

// locate finds a partition that this broker leads, and its log start. It returns errLate in place
// of a wait in the first round.
func (v *validator) locate(topic *metadata.Topic, p int32) (target backend.Target, logStart int64, err error) {
	partitions := v.h.o.Partitions
	waits := &v.req.conn.waits
	ctx := v.req.wire.Context()

	if target, err = partitions.Locate(topic, p); err != nil {
		return target, -1, err
	}

	// A shard that is between two leaders may be this broker's in a moment.
	if err = target.Leads(); err != nil && waits.expectsLeader(partitions, target.Shard) {
		if v.wait == nil {
			return target, -1, errLate
		}
		err = waits.awaitLeader(ctx, partitions, target)
	}
	if err != nil {
		return target, -1, err
	}

	// A partition that is being created or moved may take batches in a moment, too.
	view, found := target.Replica.State().View(target.Key)
	if !found || view.Frozen {
		if v.wait == nil {
			return target, -1, errLate
		}
		if view, err = waits.awaitPartition(ctx, partitions, &target, v.wait); err != nil {
			return target, -1, err
		}
	}
	return target, view.LogStart, nil
}

// check makes the command that appends a partition's records.
func (v *validator) check(target *backend.Target, logStart int64, records []byte, res *result) (partition.Produce, error) {
	msg := v.req.msg
	config := v.h.o.Settings(target.Topic)
	source := v.h.sourceOf(v.req)
	gapIsReal := source.isJava && v.req.conn.refusals.givenUp(res.sequence)

	b, err := onlyBatch(records, msg)
	if err == nil {
		err = v.req.conn.refusals.check(res.sequence, target.Replica.State(), target.Key)
	}
	if err == nil {
		err = res.requireReplicas(target.Replica, msg.Acks, config.MinInsync)
	}
	if err != nil {
		return partition.Produce{}, err
	}

	res.logStart = logStart
	b, info, err := v.checkRecords(b, &config)
	if err != nil {
		return partition.Produce{}, err
	}

	if config.LogAppendTime {
		res.appendTime = v.now
	}
	res.fromMemory = config.AcksFromMemory && !b.IsTransactional()
	v.h.count(target, b)

	newEpoch := b.IsTransactional() && msg.Version >= implicitJoinVersion
	return partition.Produce{Key: target.Key, Batch: b, Info: info, NewEpoch: newEpoch, Source: source.number, Pipelined: source.pipelines && !gapIsReal}, nil
}

// onlyBatch returns the one batch that a partition of a request must hold.
func onlyBatch(records []byte, msg *kmsg.ProduceRequest) (batch.Batch, error) {
	if len(records) == 0 {
		return nil, kafkaerr.New(kerr.InvalidRecord, "expected one record batch, found none")
	}

	b, rest, err := batch.Next(records)
	switch {
	case errors.Is(err, batch.ErrTruncated): // Kafka does not call this corrupt either.
		return nil, kafkaerr.New(kerr.InvalidRecord, "expected one record batch, found a part of one")
	case errors.Is(err, batch.ErrMagic) && batch.Batch(records).Magic() > batch.Magic:
		return nil, kafkaerr.New(kerr.CorruptMessage, "expected record format 2, found a later one")
	case err != nil:
		return nil, err
	case b.Codec() == batch.Zstd && msg.Version < zstdVersion:
		return nil, kafkaerr.New(kerr.UnsupportedCompressionType, "zstd needs Produce version 7 or later")
	case len(rest) > 0:
		return nil, kafkaerr.New(kerr.InvalidRecord, "expected one record batch per partition, found more")
	case b.IsControl():
		return nil, kafkaerr.New(kerr.InvalidRecord, "clients may not write control batches")
	case b.IsTransactional() && msg.TransactionID == nil:
		return nil, kafkaerr.New(kerr.TransactionalIDAuthorizationFailed, "a transactional batch in a request without a transactional id")
	}
	return b, nil
}

// checkRecords checks a batch's records against the topic's settings, which may rewrite the batch.
func (v *validator) checkRecords(b batch.Batch, config *settings.Topic) (batch.Batch, batch.Info, error) {
	if err := v.req.wire.Context().Err(); err != nil {
		return nil, batch.Info{}, err // The server is closing, and the client retries.
	}

	// People close a topic to writes in this way. The gate would take 0 for no limit.
	if config.MaxMessageBytes == 0 {
		return nil, batch.Info{}, kafkaerr.New(kerr.MessageTooLarge, "the topic's max.message.bytes is 0, so it takes no records")
	}

	room := v.req.maxDecompressed() - v.decompressed
	if room <= 0 {
		return nil, batch.Info{}, kafkaerr.New(kerr.MessageTooLarge, "the request's batches are too large in all when decompressed")
	}

	b, info, err := batch.Gate(b, &batch.GateOptions{
		MaxBytes:           config.MaxMessageBytes,
		MaxUncompressed:    min(v.h.o.MaxUncompressed, room),
		LogAppendTime:      config.LogAppendTime,
		NowUnixMilli:       v.now,
		TimestampBeforeMax: config.TimestampBeforeMax,
		TimestampAfterMax:  config.TimestampAfterMax,
		Codec:              config.Codec,
		CompressionLevel:   config.Level,
		KeysRequired:       config.Compacted,
		Before1970:         v.h.before1970(),
	})

	v.decompressed += info.Uncompressed
	if bad, ok := errors.AsType[*batch.RecordsError](err); ok {
		v.limitBadRecords(bad)
	}
	return b, info, err
}

// limitBadRecords cuts an error down to its first record once the request has named
// maxBadRecords, and accounts for the rest as memory of the response.
func (v *validator) limitBadRecords(bad *batch.RecordsError) {
	if v.badRecords >= maxBadRecords && len(bad.Records) > 1 {
		bad.Records = []batch.RecordError{bad.Records[0]}
	}

	v.badRecords += len(bad.Records)
	v.req.wire.Announce(len(bad.Records) * badRecordBytes)
}
