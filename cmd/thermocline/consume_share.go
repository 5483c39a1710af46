package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/cmd/cli"
	"thermocline/cmd/cli/groups"
)

const (
	// shareRecords bounds the records that this member holds at a time.
	shareRecords = 500
	// shareWait is short because one broker is asked at a time, and the next may have records.
	shareWait = 100 * time.Millisecond
	// unstartedWait is how long --until-end waits for a start offset that is to lie at the end.
	// Apache Kafka reports none until a record has been delivered.
	unstartedWait = 10 * time.Second
)

// notWithShareGroup are the flags that --share-group refuses. GROUP and TOPIC stand for the names given.
var notWithShareGroup = []struct{ flag, why string }{
	{"group", "a consumer is a member of one group"},
	{"from", "all members go on at the group's start offsets (to set them: " + rewindShareGroup + ")"},
	{"to", "the brokers choose which records a member gets (use --until-end or --count)"},
	{"partition", "the brokers assign the partitions"},
	{"isolation", "the group's setting share.isolation.level decides that for all members"},
	{"commit-every", "each record is accepted as soon as it is written, and no offset is committed"},
	{"group-protocol", "share groups have a protocol of their own"},
}

const rewindShareGroup = "thermocline group reset-offsets GROUP --type share --topic TOPIC --to-earliest"

func (o *consumeOptions) withNames(text, topic string) string {
	return strings.NewReplacer("GROUP", cli.Shown(o.shareGroup), "TOPIC", cli.Shown(topic)).Replace(text)
}

func (o *consumeOptions) checkShareGroup(given func(flag string) bool, topics []string) error {
	if o.shareGroup == "" {
		return errors.New("--share-group is empty: name the group, or leave it out to read without one")
	}

	for _, n := range notWithShareGroup {
		if given(n.flag) {
			return fmt.Errorf("--%s cannot be used with --share-group: %s", n.flag, o.withNames(n.why, topics[0]))
		}
	}
	return nil
}

// shareReader is one member of a share group.
type shareReader struct {
	o      *consumeOptions
	adm    groupClient
	cl     *kgo.Client
	sink   *recordSink
	notice func(format string, args ...any)
	topics *topicWatch
	waits  troubles

	// starts and ends are the partitions' bounds when the command began.
	starts, ends map[partitionOf]int64
	// fromLatest tells that the group begins at the end of partitions that it has not read.
	fromLatest bool
	// began is when this member began to read, and looked when it last asked for the group's offsets.
	began, looked time.Time

	mu sync.Mutex
	// unacknowledged is why an acknowledgement failed that the user has not been told of.
	unacknowledged error
}

func (o *consumeOptions) runShareGroup(cmd *cobra.Command, c *cli.Cluster, adm groupClient, topics []string, sink *recordSink) (err error) {
	ctx := cmd.Context()
	s := &shareReader{
		o:      o,
		adm:    adm,
		sink:   sink,
		notice: notices(cmd.ErrOrStderr(), o.quiet),
		waits:  troubles{out: cmd.ErrOrStderr()},
	}

	s.topics, err = newTopicWatch(ctx, adm.Client, topics)
	if err != nil {
		return err
	}
	s.starts, s.ends, err = o.bounds(ctx, adm.Client, topics, cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	if err := s.prepare(ctx, topics); err != nil {
		return err
	}

	// Every fetch counts as a delivery, and a record is given up after a few. So nothing is
	// fetched ahead, and never more than --count at a time.
	atOnce := min(cmp.Or(o.count, shareRecords), shareRecords)
	s.cl, err = c.Open(
		kgo.ShareGroup(o.shareGroup),
		kgo.ConsumeTopics(topics...),
		kgo.ShareAckCallback(s.onAcknowledged),
		kgo.ShareMaxRecords(int32(atOnce)),
		kgo.ShareMaxRecordsStrict(),
		kgo.FetchMaxWait(shareWait),
		kgo.KeepRetryableFetchErrors(),
	)
	if err != nil {
		return err
	}

	// A closed pipe is a good end, which must not hide that acknowledgements failed.
	err = readerWentAway(s.loop(ctx))
	return errors.Join(err, s.leave(ctx))
}

// prepare refuses what the client would try again for ever, and says where a new group begins.
func (s *shareReader) prepare(ctx context.Context, topics []string) error {
	name := s.o.shareGroup
	g, err := loadGroupAs(ctx, s.adm, name, groups.Share)
	if err != nil {
		return err
	}

	s.fromLatest = s.beginsAtLatest(ctx)
	started := (&groupScope{allTopics: true}).ofCommitted(g)
	skipped := map[string]int64{}
	for id, end := range s.ends {
		if s.fromLatest && !started.Lookup(id.topic, id.partition) {
			skipped[id.topic] += end - s.starts[id]
		}
	}

	for _, topic := range topics {
		n := skipped[topic]
		switch {
		case n == 0:
		case len(started[topic]) > 0: // No request tells which partitions were added.
			s.notice("group %s has not begun some partitions of %s, which have %s; it skips those, unless the partitions were added after it began to read the topic",
				cli.Shown(name), cli.Shown(topic), counted(n, "record"))
		default:
			s.notice("group %s begins at the end of %s, after %s; to have them too, stop its members and run: %s",
				cli.Shown(name), cli.Shown(topic), counted(n, "record"), s.o.withNames(rewindShareGroup, topic))
		}
	}
	return nil
}

// beginsAtLatest is false if the group's settings cannot be read.
func (s *shareReader) beginsAtLatest(ctx context.Context) bool {
	const setting = "share.auto.offset.reset"

	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: s.o.shareGroup,
		ConfigNames:  []string{setting},
	}}

	resp, err := req.RequestWith(ctx, s.adm.kafka)
	if err != nil || len(resp.Resources) != 1 || resp.Resources[0].ErrorCode != 0 {
		return false
	}

	return !slices.ContainsFunc(resp.Resources[0].Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return c.Name == setting && c.Value != nil && *c.Value != "latest"
	})
}

func (s *shareReader) loop(ctx context.Context) error {
	s.began = time.Now()
	for ctx.Err() == nil && !s.sink.full() {
		if err := s.takeFailure(); err != nil {
			s.notice("%v", err)
		}

		if s.o.untilEnd {
			if done, err := s.finished(ctx); done || err != nil {
				return err
			}
		}

		fetches := pollFor(ctx, s.cl, pollWait)
		if err := s.write(fetches.Records()); err != nil {
			return err
		}

		for _, e := range fetches.Errors() {
			if err := judgeFetchError(e, s.o.shareGroup, s.notice, &s.waits); err != nil {
				return s.topics.explain(ctx, s.adm.Client, err)
			}
		}

		s.waits.pause(ctx, fetches)
		if err := s.topics.look(ctx, s.adm.Client, time.Now()); err != nil {
			return err
		}
	}
	return nil
}

// write accepts the records that have reached the output, and releases the others. None may be
// left unmarked, since the client accepts those at the next poll.
func (s *shareReader) write(records []*kgo.Record) (err error) {
	recordsBefore, bytesBefore := s.sink.n, s.sink.bytes

	written := 0
	for ; written < len(records) && !s.sink.full(); written++ {
		r := records[written]
		s.waits.read(r.Topic, r.Partition)
		err = s.sink.put(r)
		if err != nil {
			break
		}
	}

	if failed := s.sink.flush(); failed != nil {
		// It is not known which of them got through.
		written, err = 0, failed
		s.sink.n, s.sink.bytes = recordsBefore, bytesBefore
	}

	for i, r := range records {
		if i < written {
			r.Ack(kgo.AckAccept)
		} else {
			r.Ack(kgo.AckRelease)
		}
	}
	return err
}

func (s *shareReader) onAcknowledged(_ *kgo.Client, results kgo.ShareAckResults) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unacknowledged = cmp.Or(s.unacknowledged, results.Error())
}

// takeFailure returns, once, that acknowledgements have failed.
func (s *shareReader) takeFailure() error {
	s.mu.Lock()
	defer s.mu.Unlock()

	err := s.unacknowledged
	s.unacknowledged = nil
	if err == nil {
		return nil
	}

	hint := ""
	if errors.Is(err, kerr.InvalidRecordState) {
		hint = " (did the output block for longer than the group's share.record.lock.duration.ms?)"
	}
	return fmt.Errorf("group %s: acknowledging records failed, so some that were written may be delivered again%s: %w",
		cli.Shown(s.o.shareGroup), hint, cli.Refused(err, ""))
}

// finished tells whether the group, by whichever members, has finished every record that was there at the start.
func (s *shareReader) finished(ctx context.Context) (bool, error) {
	if time.Since(s.looked) < pollWait {
		return false, nil
	}
	s.looked = time.Now()

	for id, start := range s.topics.starts(ctx, s.adm.Client) {
		s.starts[id] = start
	}

	look, cancel := context.WithTimeout(ctx, topicLook)
	defer cancel()

	offsets, err := groups.FetchOffsets(look, s.adm.Client, s.o.shareGroup, groups.Share)
	switch {
	case err == nil:
	case look.Err() != nil, mayPass(err), errors.Is(err, kerr.GroupIDNotFound): // the last: nobody has joined yet
		return false, nil
	default:
		return false, fmt.Errorf("group %s: fetching its offsets: %w", cli.Shown(s.o.shareGroup), cli.Refused(err, ""))
	}

	for id, end := range s.ends {
		at, ok := offsets.Lookup(id.topic, id.partition)

		// Apache Kafka's start offset trails by one acknowledgement, and its lag does not.
		done := offsets.Lag(id.topic, id.partition, s.starts[id], end) == 0
		if !ok || at.At < 0 {
			done = (s.fromLatest || s.starts[id] >= end) && time.Since(s.began) > unstartedWait
		}

		if at.Err != nil || !done {
			return false, nil
		}
	}
	return true, nil
}

// leave sends the last acknowledgements and leaves the group, within goodbye whatever the brokers do.
func (s *shareReader) leave(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), goodbye)
	defer cancel()

	s.onAcknowledged(nil, kgo.ShareAckResults{{Err: s.cl.FlushAcks(ctx)}})
	failed := s.takeFailure()

	if err := s.cl.LeaveGroupContext(ctx); err != nil {
		s.notice("group %s: leaving it: %v", cli.Shown(s.o.shareGroup), err)
	}

	closeWithin(ctx, s.cl)
	return failed
}
