package group

import (
	"fmt"
	"strings"
	"testing"

	"thermocline/ingest/journal"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestWithoutRoom: who wants a new group is told so and changes nothing; groups
// that are there go on, also with members and partitions that they did not have.
func TestWithoutRoom(t *testing.T) {
	r := newRig(t)
	ids, gen := r.form("old", 2)
	r.commit("old", ids[0], gen, "a", 1, nil)
	r.c.SetRoom(roomReserve)
	before := len(r.store)
	r.commit("new", "", -1, "a", 1, kerr.InvalidCommitOffsetSize)
	r.join(joinReq("new", r.id("new")), kerr.GroupMaxSizeReached)
	h := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	h.Version, h.Group, h.MemberID = 1, "newer", "m"
	joins("a")(h)
	r.code("heartbeat", get[*kmsg.ConsumerGroupHeartbeatResponse](r, r.send(h)).ErrorCode, kerr.GroupMaxSizeReached)
	if len(r.store) != before {
		t.Fatalf("%d records, there were %d", len(r.store), before)
	}
	r.commit("old", ids[0], gen, "a", 2, nil)
	r.commit("old", ids[0], gen, "b", 1, nil)
	r.send(leaveReq("old", ids[1]))
	ids[1] = r.id("old") // started again
	a, b := r.send(joinReq("old", ids[0])), r.send(joinReq("old", ids[1]))
	r.code("join", get[*kmsg.JoinGroupResponse](r, a).ErrorCode, nil)
	r.code("join", get[*kmsg.JoinGroupResponse](r, b).ErrorCode, nil)
	r.assign("old", gen+1, ids...)
	r.c.SetRoom(2 * roomReserve)
	r.commit("new", "", -1, "a", 1, nil)
}

// TestRoomIsPromisedOnce: members take their room when they join, and are written
// seconds later. Until then it is nobody else's.
func TestRoomIsPromisedOnce(t *testing.T) {
	r := newRig(t)
	r.o.MaxGroupBytes = 100_000
	r.c.Configure(r.o)
	room := int64(roomReserve + 1_000_000)
	tell := func() { r.c.SetRoom(room - storedBytes(r.store)) }
	refused := 0
	for i := range 40 {
		name := fmt.Sprint("g", i)
		req := joinReq(name, r.id(name))
		req.Protocols[0].Metadata = make([]byte, 50_000)
		tell()
		if a := r.send(req); a.n == 1 {
			r.code("join", get[*kmsg.JoinGroupResponse](r, a).ErrorCode, kerr.GroupMaxSizeReached)
			refused++
		}
	}
	r.pass(r.o.InitialRebalanceDelay * 2)
	if left := room - storedBytes(r.store); left < roomReserve || refused > 21 {
		t.Fatalf("%d bytes are left, and %d members were refused", left, refused)
	}
	r.pass(2 * newMemberJoin) // all are gone
	if tell(); r.c.room.promised != 0 {
		t.Fatalf("%d bytes are promised to nobody", r.c.room.promised)
	}
}

func storedBytes(store map[string][]byte) (n int64) {
	for k, v := range store {
		n += int64(recordOverhead + len(k) + len(v))
	}
	return n
}

// TestOneCommitFitsIntoWrites: however often it names a partition, and however
// long names are.
func TestOneCommitFitsIntoWrites(t *testing.T) {
	r := newRig(t)
	req := commitReq(strings.Repeat("g", 400), "", -1, "a", 0, 0)
	part := req.Topics[0].Partitions[0]
	req.Topics[0].Partitions = nil
	for i := range r.o.MaxOffsetsPerRequest {
		part.Offset = int64(i)
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, part)
	}
	answers := get[*kmsg.OffsetCommitResponse](r, r.send(req)).Topics[0].Partitions
	if len(answers) != len(req.Topics[0].Partitions) || len(r.store) != 1 || r.fetch(req.Group, "a") != part.Offset {
		t.Fatalf("%d answers, %d records, offset %d", len(answers), len(r.store), r.fetch(req.Group, "a"))
	}
	for i := range req.Topics[0].Partitions {
		req.Topics[0].Partitions[i].Partition = int32(i)
	}
	r.code("too much", get[*kmsg.OffsetCommitResponse](r, r.send(req)).Topics[0].Partitions[5].ErrorCode, kerr.InvalidCommitOffsetSize)
	r.hold = true
	req.Group = "g"
	r.send(req)
	for _, w := range r.queued {
		if n := recordBytes(w.Records); n > 2*journal.WriteBytesMax {
			t.Fatalf("a write of %d bytes", n)
		}
	}
}

// TestFetchedOffsetsAreBounded: each partition once, and not too much in all.
func TestFetchedOffsetsAreBounded(t *testing.T) {
	r := newRig(t)
	r.o.MaxFetchBytes = 10_000
	r.c.Configure(r.o)
	big := commitReq("g", "", -1, "a", 0, 1)
	big.Topics[0].Partitions[0].Metadata = ptr(strings.Repeat("x", 4000))
	r.send(big)
	req := fetchReq("g", "a", "a", "b")
	req.Groups[0].Topics[0].Partitions = make([]int32, 10_000)
	got := get[*kmsg.OffsetFetchResponse](r, r.send(req)).Groups[0]
	if got.ErrorCode != 0 || len(got.Topics) != 2 || len(got.Topics[0].Partitions) != 1 {
		t.Fatalf("error %d, %d topics", got.ErrorCode, len(got.Topics))
	}
	for p := range int32(3) {
		big.Topics[0].Partitions[0].Partition = p
		r.send(big)
	}
	r.code("all", get[*kmsg.OffsetFetchResponse](r, r.send(fetchReq("g"))).Groups[0].ErrorCode, kerr.InvalidRequest)
	r.code("some", get[*kmsg.OffsetFetchResponse](r, r.send(fetchReq("g", "a"))).Groups[0].ErrorCode, nil)
}
