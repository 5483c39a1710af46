//go:build differential

package differential

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareCases are the written cases. Each has a topic and a group of its own.
var shareCases = map[string]func(*script){
	"sessions": sessions, "session-partitions": sessionPartitions, "odd-fetches": oddFetches, "closing": closing,
	"types": ackTypes, "malformed": malformed, "owners": owners, "renewing": renewing, "expiry": expiry,
	"modes": modes, "failing": failing, "window": window, "latest": latest, "added": added, "lag": lag,
	"committed": func(s *script) { isolation(s, "read_committed") }, "uncommitted": func(s *script) { isolation(s, "read_uncommitted") },
	"log-start": logStart, "heartbeats": heartbeats, "altering": altering, "deleting": deleting, "other-kinds": otherKinds,
}

func sessions(s *script) {
	s.begin()
	s.produce(0, 5)
	a := s.worker("a")
	a.fetch("without a session", epoch(1))
	a.fetch("closing no session", epoch(closeSession))
	a.acknowledge("without a session", func(r *kmsg.ShareAcknowledgeRequest) { r.ShareSessionEpoch = 1 }, span(0, 0, accept))
	a.ack("with epoch 0", span(0, 0, accept))
	a.close("closing no session")
	a.fetch("opening with acknowledgements", with(span(0, 0, accept)))
	a.fetch("opening")
	a.fetch("with a later epoch", epoch(5))
	a.fetch("with epoch -2", epoch(-2))
	a.fetch("with the right epoch after wrong ones")
	a.fetch("with the epoch before", epoch(1))
	a.acknowledge("with a later epoch", func(r *kmsg.ShareAcknowledgeRequest) { r.ShareSessionEpoch = 9 }, span(0, 0, accept))
	a.ack("of no partition")
	a.ack("with the right epoch", span(0, 0, accept))
	a.fetch("opening again", epoch(0))
	s.worker("b").fetch("by another member after that")
	a.ack("of what the former session acquired", span(1, 1, accept))
}

func sessionPartitions(s *script) {
	s.begin()
	a := s.worker("a")
	forget := func(partitions ...int32) fetchOption {
		return func(r *kmsg.ShareFetchRequest) {
			r.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: s.side.ID(s.name), Partitions: partitions}}
		}
	}
	a.fetch("opening without partitions", from())
	a.fetch("adding two", from(0, 1))
	s.produce(1, 2)
	s.produce(2, 2)
	a.fetch("naming none", from())
	s.produce(0, 3)
	a.fetch("naming none again", from())
	s.produce(0, 3)
	a.fetch("forgetting one", from(), forget(0))
	s.worker("b").fetch("by another member, of the forgotten partition")
	a.ack("for the forgotten partition", span(0, 0, accept))
	s.produce(0, 1)
	a.fetch("acknowledging and forgetting at once", with(span(1, 1, accept)), forget(0))
	a.fetch("forgetting what it never had", from(), forget(2, 7))
	a.fetch("adding the third", from(2))
}

func oddFetches(s *script) {
	s.begin()
	for i, c := range []struct {
		label  string
		change fetchOption
	}{
		{"of a partition that is not there", from(7)},
		{"of a negative partition", from(-1)},
		{"of an unknown topic id", func(r *kmsg.ShareFetchRequest) { r.Topics[0].TopicID = s.side.ID("none") }},
		{"with a null group", func(r *kmsg.ShareFetchRequest) { r.GroupID = nil }},
		{"with an empty group", func(r *kmsg.ShareFetchRequest) { r.GroupID = ptr("") }},
		{"with an empty member id", func(r *kmsg.ShareFetchRequest) { r.MemberID = ptr("") }},
		{"with a null member id", func(r *kmsg.ShareFetchRequest) { r.MemberID = nil }},
		{"with a long member id", func(r *kmsg.ShareFetchRequest) { r.MemberID = ptr(fmt.Sprintf("%040d", 1)) }},
		{"with a member id that is no UUID", func(r *kmsg.ShareFetchRequest) { r.MemberID, r.Topics = ptr("me"), nil }},
		{"for a group that is not there", func(r *kmsg.ShareFetchRequest) { r.GroupID = ptr(s.name + "-none") }},
		{"of no records", atMost(0)},
		{"of a negative number of records", atMost(-1)},
		{"in an unknown mode", func(r *kmsg.ShareFetchRequest) { r.ShareAcquireMode = 7 }},
		{"of no bytes", func(r *kmsg.ShareFetchRequest) { r.MaxBytes = 0 }},
		{"of one byte", func(r *kmsg.ShareFetchRequest) { r.MaxBytes = 1 }},
		{"of more bytes than there are", func(r *kmsg.ShareFetchRequest) { r.MinBytes = 1 << 19 }},
		{"with a batch size of 0", func(r *kmsg.ShareFetchRequest) { r.BatchSize = 0 }},
		{"of a partition twice", from(0, 0)},
	} {
		w := s.worker(fmt.Sprint("w", i, "-"))
		s.produce(0, 5)
		w.fetch(c.label, c.change)
		s.unnoted(func() { s.worker("rest").drain("what it has left") })
	}
}

func closing(s *script) {
	s.begin()
	s.produce(0, 6)
	a, b, c := s.worker("a"), s.worker("b"), s.worker("c")
	a.fetch("first")
	a.close("closing with two", span(0, 1, accept))
	a.fetch("in the closed session", epoch(2))
	b.fetch("after a close by ShareAcknowledge")
	s.produce(0, 1)
	b.fetch("closing with one", with(span(2, 2, accept)), epoch(closeSession))
	c.drain("after a close by ShareFetch")
	c.conn.Close()
	<-time.After(2 * kafkaDelay)
	a.drain("after a lost connection")
	c.fetch("in the session of the lost connection")
	s.produce(1, 2)
	b.fetch("as a member", from(1))
	b.join(s.name)
	b.heartbeat(-1, nil)
	s.worker("d").fetch("after that member has left the group", from(1))
}

func ackTypes(s *script) {
	s.begin()
	s.produce(0, 10, 10)
	for _, version := range []int16{1, 2} {
		a := s.worker("a")
		a.version = version
		first := int64(version-1) * 10
		a.drain(fmt.Sprint("v", version))
		a.ack(fmt.Sprint("one type for each offset, v", version), span(first, first+3, accept, release, reject, gap))
		a.ack(fmt.Sprint("several ranges, v", version), span(first+4, first+5, reject), span(first+6, first+6, gap))
		a.fetch(fmt.Sprint("that releases, v", version), with(span(first+7, first+7, release), span(first+8, first+9, accept)), atMost(0))
	}
	s.worker("b").drain("what was released")
}

func malformed(s *script) {
	s.begin()
	s.produce(0, 10)
	a := s.worker("a")
	a.fetch("first")
	for _, c := range []struct {
		label   string
		batches []acks
	}{
		{"first after last", []acks{span(3, 2, accept)}},
		{"no types", []acks{span(0, 1)}},
		{"too few types", []acks{span(0, 2, accept, accept)}},
		{"too many types", []acks{span(0, 0, accept, accept)}},
		{"type 5", []acks{span(0, 0, 5)}},
		{"type -1", []acks{span(0, 0, -1)}},
		{"descending", []acks{span(4, 5, accept), span(0, 1, accept)}},
		{"overlapping", []acks{span(0, 3, accept), span(2, 5, accept)}},
		{"sharing one offset", []acks{span(0, 3, accept), span(3, 5, accept)}},
		{"reaching beyond the acquired", []acks{span(8, 12, accept)}},
		{"wholly beyond the acquired", []acks{span(20, 22, accept)}},
		{"up to the largest offset", []acks{span(0, 1<<63-1, accept)}},
		{"negative", []acks{span(-3, -2, accept)}},
		{"a good range, then a bad one", []acks{span(0, 1, accept), span(20, 22, accept)}},
		{"no ranges", []acks{}},
	} {
		a.ack(c.label, c.batches...)
		a.fetch(c.label, with(c.batches...), func(r *kmsg.ShareFetchRequest) { r.MaxWaitMillis = 0 })
	}
	for label, change := range sorted(map[string]func(*kmsg.ShareAcknowledgeRequest){
		"for a partition that is not there": func(r *kmsg.ShareAcknowledgeRequest) { r.Topics[0].Partitions[0].Partition = 7 },
		"for a partition never fetched":     func(r *kmsg.ShareAcknowledgeRequest) { r.Topics[0].Partitions[0].Partition = 1 },
		"for an unknown topic id":           func(r *kmsg.ShareAcknowledgeRequest) { r.Topics[0].TopicID = s.side.ID("none") },
		"with a null group":                 func(r *kmsg.ShareAcknowledgeRequest) { r.GroupID = nil },
		"with an empty member id":           func(r *kmsg.ShareAcknowledgeRequest) { r.MemberID = ptr("") },
	}) {
		a.acknowledge(label, change, span(0, 0, accept))
	}
	a.ack("all, which shows that none was", span(0, 9, accept))
}

// sorted goes through a map in the order of its keys.
func sorted[V any](m map[string]V) func(func(string, V) bool) {
	return func(yield func(string, V) bool) {
		for _, key := range slices.Sorted(maps.Keys(m)) {
			if !yield(key, m[key]) {
				return
			}
		}
	}
}

func owners(s *script) {
	s.begin()
	a, b := s.worker("a"), s.worker("b")
	s.produce(0, 5)
	a.fetch("by a")
	s.produce(0, 5)
	b.fetch("by b")
	s.produce(0, 5)
	a.ack("another member's", span(5, 5, accept))
	a.ack("its own and another member's", span(3, 6, accept))
	a.ack("records that nobody has acquired", span(10, 11, accept))
	a.ack("its own after that", span(3, 4, accept))
	a.ack("the same again", span(3, 4, accept))
	a.ack("releasing an accepted record", span(3, 3, release))
	a.ack("releasing", span(2, 2, release))
	a.ack("accepting a released record", span(2, 2, accept))
	a.ack("the first two", span(0, 1, accept))
	a.drain("the rest")
	a.ack("the released one", span(2, 2, accept))
	a.ack("below the start offset", span(0, 4, release))
	b.ack("from below the start offset into its own", span(3, 6, accept))
	b.close("closing")
	a.drain("what b left")
}

func renewing(s *script) {
	s.begin()
	s.produce(0, 6)
	a, b := s.worker("a"), s.worker("b")
	s.note("the lock's duration", "%d", a.shareFetch().AcquisitionLockTimeoutMillis)
	b.fetch("nothing")
	a.ack("renewing", span(0, 1, renew))
	a.ack("renewing and accepting", span(0, 1, renew, accept))
	b.ack("renewing another member's", span(0, 0, renew))
	a.ack("renewing an accepted record", span(1, 1, renew))
	a.acknowledge("renewing without the flag", func(r *kmsg.ShareAcknowledgeRequest) { r.IsRenewAck = false }, span(0, 0, renew))
	a.acknowledge("the flag without renewing", func(r *kmsg.ShareAcknowledgeRequest) { r.IsRenewAck = true }, span(2, 2, accept))
	a.acknowledge("renewing in version 1", func(r *kmsg.ShareAcknowledgeRequest) { r.Version = 1 }, span(0, 0, renew))
	s.produce(0, 2)
	a.fetch("renewing", with(span(0, 0, renew)))
	s.set("renew.acknowledge.enable=false")
	a.ack("renewing when the group forbids it", span(0, 0, renew))
	a.fetch("renewing and asking for records", with(span(0, 0, renew)), atMost(5))
	a.fetch("after that")
}

func expiry(s *script) {
	s.begin("record.lock.duration.ms=15000")
	s.produce(0, 6)
	a, b := s.worker("a"), s.worker("b")
	s.note("the lock's duration", "%d", a.shareFetch().AcquisitionLockTimeoutMillis)
	<-time.After(9 * time.Second)
	a.ack("renewing two", span(2, 3, renew))
	b.fetch("before the locks expire")
	<-time.After(9 * time.Second)
	a.ack("an expired record", span(0, 0, accept))
	b.drain("after they have expired")
	a.ack("the renewed ones", span(2, 3, accept))
}

func modes(s *script) {
	s.begin()
	s.produce(0, 10, 10, 10, 10, 10, 10, 10, 10)
	a, b := s.worker("a"), s.worker("b")
	a.fetch("at most 3", atMost(3))
	a.fetch("at most 10", atMost(10))
	a.fetch("at most 11", atMost(11))
	a.fetch("exactly 3", exactly(3))
	b.fetch("exactly 3 more", exactly(3))
	b.fetch("exactly 6, across batches", exactly(6))
	a.fetch("at most 1, in a batch that is partly taken", atMost(1))
	b.fetch("in ranges of 5", func(r *kmsg.ShareFetchRequest) { r.BatchSize = 5 })
	a.ack("releasing some", span(1, 2, release), span(5, 6, release))
	b.fetch("exactly 3 of them", exactly(3))
	s.produce(0, 4)
	b.fetch("released and new ones")
}

// failing releases all that comes, until the records have reached the delivery limit.
func failing(s *script) {
	s.begin()
	s.produce(0, 8)
	a := s.worker("a")
	for n := range 18 {
		if n == 3 {
			s.produce(0, 1)
		}
		a.fetch(fmt.Sprint(n + 1))
		if offsets := slices.Sorted(maps.Keys(a.held)); offsets != nil {
			a.shareFetch(with(span(offsets[0], offsets[len(offsets)-1], release)), atMost(0))
			clear(a.held)
		}
	}
}

func window(s *script) {
	s.begin("partition.max.record.locks=100")
	s.produce(0, 40, 40, 40, 40, 40, 40, 40)
	a := s.worker("a")
	a.drain("until the window is full")
	a.ack("all but the first", span(1, 99, accept))
	a.drain("behind one open record")
	a.ack("releasing the first", span(0, 0, release))
	a.drain("in a full window")
	a.ack("the first", span(0, 0, accept))
	a.drain("with a record limit", exactly(30))
}

func latest(s *script) {
	s.produce(0, 5)
	s.begin("auto.offset.reset=latest")
	s.produce(0, 5)
	s.offsets("before any fetch")
	a := s.worker("a")
	a.fetch("first")
	s.offsets("after the first fetch")
	s.produce(0, 5)
	a.fetch("second")
	s.produce(1, 5)
	s.set("auto.offset.reset=by_duration:P10000D")
	a.fetch("by a duration that covers all", from(1))
}

func added(s *script) {
	s.begin("auto.offset.reset=latest")
	grow := &kmsg.CreatePartitionsRequest{TimeoutMillis: 9000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: s.name, Count: 4}}}
	s.note("adding a partition", "%d", ask[*kmsg.CreatePartitionsResponse](s, s.side, grow).Topics[0].ErrorCode)

	idle := s.worker("idle")
	s.until("the partition is assigned", func() error {
		resp := idle.heartbeat(idle.memberEpoch, []string{s.name})
		if a := resp.Assignment; a == nil || len(a.TopicPartitions) == 0 || len(a.TopicPartitions[0].Partitions) < 4 {
			return fmt.Errorf("error code %d, assignment %v", resp.ErrorCode, a)
		}
		return nil
	})

	s.produce(2, 5)
	s.produce(3, 5)
	a := s.worker("a")
	a.fetch("of a partition that was there", from(2))
	a.fetch("of the added partition", from(3))
}

func lag(s *script) {
	s.begin()
	s.produce(0, 10, 10)
	a := s.worker("a")
	s.offsets("before any fetch", 0)
	a.fetch("first", atMost(10))
	s.offsets("while ten are acquired", 0)
	for _, b := range []acks{span(4, 5, accept), span(6, 6, reject), span(7, 7, release), span(0, 1, accept), span(2, 3, accept), span(8, 9, accept)} {
		label := fmt.Sprint(b.FirstOffset, "-", b.LastOffset, b.AcknowledgeTypes)
		a.ack(label, b)
		s.offsets("after "+label, 0)
	}
	a.drain("the rest")
	a.ack("the rest", span(7, 7, accept), span(10, 19, accept))
	s.offsets("at the end")
	s.offsets("of partitions that are not there", 7, -1)
	topics := []kmsg.DescribeShareGroupOffsetsRequestGroupTopic{{Topic: s.name, Partitions: []int32{0}}}
	s.describeOffsets("in version 0", 0, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: s.name, Topics: topics})
	s.describeOffsets("of an unknown group", 1, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: s.name + "-none", Topics: topics})
	s.describeOffsets("all of an unknown group", 1, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: s.name + "-none"})
	s.describeOffsets("of no topics", 1, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: s.name, Topics: topics[:0]})
	topics[0].Topic += "-none"
	s.describeOffsets("of an unknown topic", 1, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: s.name, Topics: topics})
}

func isolation(s *script, level string) {
	s.begin("isolation.level=" + level)
	a := s.worker("a")
	s.produce(0, 2)
	s.transact(3)(true)  // 2-4, and the marker 5
	s.transact(3)(false) // 6-8, and 9
	s.produce(0, 2)
	end := s.transact(2) // 12-13
	s.produce(0, 1)
	a.drain("beside an open transaction")
	s.offsets("beside an open transaction", 0)
	end(false) // 15
	s.produce(0, 1)
	a.drain("after its abort")
	a.ack("an aborted record", span(6, 6, accept))
	a.close("closing")
	a.drain("all again")
	a.ack("all", a.all(accept)...)
	s.offsets("at the end", 0)
}

// all acknowledges what the worker holds.
func (w *worker) all(kind int8) (out []acks) {
	for _, offset := range slices.Sorted(maps.Keys(w.held)) {
		out = append(out, span(offset, offset, kind))
	}
	clear(w.held)
	return out
}

func logStart(s *script) {
	s.begin()
	s.produce(0, 10, 10, 10, 10)
	a, b := s.worker("a"), s.worker("b")
	a.fetch("first", atMost(10))
	a.ack("releasing two", span(0, 1, release))
	s.deleteRecords(15)
	s.offsets("before the next fetch", 0)
	b.drain("from the middle of a batch")
	a.ack("deleted records", span(2, 5, accept))
	a.ack("releasing deleted records", span(6, 9, release))
	b.ack("all", b.all(accept)...)
	s.offsets("after that", 0)
	s.produce(0, 10)
	s.deleteRecords(50)
	b.drain("of an empty log")
	s.produce(0, 1)
	b.drain("a new record")
}
