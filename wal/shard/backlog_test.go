package shard

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// fullLinks is a leader whose clients always have more, with links that carry so many bytes in a tick.
// It returns what it has taken in a tick in the mean, and the most that has waited for each link at the end.
func fullLinks(keepsSet bool, rates ...int64) (taken int64, waited []int64) {
	const ticks, batch, looks = 2000, 100_000, 10
	b := backlogs{pace: &pace{}, set: &inSync{}}
	if keepsSet {
		b.set.promised = []ReplicaID{}
	}
	for i := range rates {
		b.pace.keeping = append(b.pace.keeping, ReplicaID(i+1))
	}

	waited = make([]int64, len(rates))
	for range ticks {
		for range looks {
			for b.room() > 0 {
				taken += batch
				for _, id := range b.pace.keeping {
					b.of(id).sent += batch
				}
			}
			for i, rate := range rates {
				link := b.of(ReplicaID(i + 1))
				waited[i] = max(waited[i], link.waiting())
				link.left.Add(min(rate/looks, link.waiting()))
			}
		}
		b.tick()
	}
	return taken / ticks, waited
}

func TestWhatWaitsForALinkIsBoundedInTime(t *testing.T) {
	const slow, fast = 300_000, 60_000_000 // 50 Mbit/s and 10 Gbit/s

	for name, x := range map[string]struct {
		keepsSet bool
		rates    []int64
		// least must be taken in a tick. The links in step never have more than a few ticks' worth waiting.
		least  int64
		inStep []int
	}{
		"slow links":                      {true, []int64{slow, slow}, slow, []int{0, 1}},
		"fast links":                      {true, []int64{fast, fast}, fast, []int{0, 1}},
		"one is a little slower":          {true, []int64{slow, slow * 3 / 2}, slow, []int{0, 1}},
		"one is far slower":               {true, []int64{slow, fast}, fast / 3, []int{1}},
		"one takes nothing":               {true, []int64{0, slow}, slow / 3, []int{1}},
		"a majority sets a quorum's pace": {false, []int64{slow, 2 * slow}, 2 * slow, []int{1}},
	} {
		taken, waited := fullLinks(x.keepsSet, x.rates...)
		if taken < x.least*95/100 {
			t.Errorf("%s: expected %d bytes in a tick, found %d", name, x.least, taken)
		}
		for _, i := range x.inStep {
			if most := 8 * x.rates[i]; waited[i] > most {
				t.Errorf("%s: expected at most %d bytes to wait for link %d, found %d", name, most, i, waited[i])
			}
		}
	}
}

// What the other link took meanwhile would wait for this one, and every acknowledgement behind it.
func TestALinkThatLagsForASecondKeepsThePace(t *testing.T) {
	b := backlogs{pace: &pace{keeping: []ReplicaID{1, 2}}, set: &inSync{}}
	b.set.promised = []ReplicaID{}
	b.of(1).sent = PayloadMaxBytes

	for tick := range silentTicks {
		b.tick()
		if room := b.room(); room > 0 {
			t.Fatalf("after %d ticks: expected no room, found %d bytes", tick+1, room)
		}
	}
}

// Its followers have not yet shown that they keep up, or have just fallen silent.
func TestALeaderThatIsAloneTakesLittle(t *testing.T) {
	for voters, want := range map[int]bool{1: true, 3: false} {
		l := newTestCluster(t, voters, nil).leader()
		l.core.pace.keeping = nil
		if room := l.core.outbound.backlogs.room(); room <= 0 {
			t.Errorf("%d voters: expected room for a first write, found %d", voters, room)
		}

		l.core.proposals.bytes = PayloadMaxBytes
		if room := l.core.outbound.backlogs.room(); (room > 0) != want {
			t.Errorf("%d voters, with a write under way: expected room: %v, found %d bytes", voters, want, room)
		}
	}
}

func TestAQuietClientPassesAFullQueue(t *testing.T) {
	q := newQueues()
	for q.propose(&Proposal{Source: 1, Bytes: PayloadMaxBytes}) {
	}
	first, second := &Proposal{Source: 2, Bytes: 100}, &Proposal{Source: 3, Bytes: spareBytes}
	if !q.propose(first) || !q.propose(second) {
		t.Fatal("the backlog of another client keeps a quiet one out")
	}

	a := admission{allow: queueBytes, spare: spareBytes}
	if got := q.proposals(nil, &a, 0); !slices.Equal(got, []*Proposal{first}) {
		t.Errorf("without room: expected only what fits the spare bytes, found %d proposals", len(got))
	}
	if got := q.proposals(nil, &a, spareBytes+1); len(got) != 2 || got[0] != second {
		t.Errorf("expected the other quiet client's, and one that fills the room, found %d proposals", len(got))
	}
}

// Kafka's producer sends batches of 16 KiB by default. In many shards, those would fill a link by themselves.
func TestABusyClientWithSmallBatchesGetsNoSpareBytes(t *testing.T) {
	q := newQueues()
	for range 2 {
		q.propose(&Proposal{Source: 1, Bytes: spareBytes - 1})
	}

	if got := q.proposals(nil, &admission{allow: queueBytes, spare: spareBytes}, 0); len(got) > 0 {
		t.Errorf("without room: expected no proposal, found %d", len(got))
	}
}

func TestALongAppendIsSentInParts(t *testing.T) {
	sizes := []uint32{3 * PayloadMaxBytes, 10, PayloadMaxBytes / 2, PayloadMaxBytes / 2, PayloadMaxBytes / 2}
	rest := &raftpb.Message{Type: raftpb.MsgApp.Enum(), Index: new(uint64(10)), LogTerm: new(uint64(1)), Commit: new(uint64(7))}
	for i, size := range sizes {
		data := Descriptor{Kind: KindItems, PayloadLen: size}.Append(nil)
		rest.Entries = append(rest.Entries, &raftpb.Entry{Index: new(uint64(11 + i)), Term: new(uint64(2 + i)), Data: data})
	}

	var parts [][4]uint64
	for rest != nil {
		var m *raftpb.Message
		m, rest = splitAppend(rest)
		parts = append(parts, [4]uint64{m.GetIndex(), m.GetLogTerm(), uint64(len(m.GetEntries())), m.GetCommit()})
	}
	if want := [][4]uint64{{10, 1, 1, 7}, {11, 2, 2, 7}, {13, 4, 2, 7}}; !slices.Equal(parts, want) {
		t.Errorf("expected the indexes, terms, entries and commits %v, found %v", want, parts)
	}
}
