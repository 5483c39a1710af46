package transport

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// scriptedPeer is replica 2. Its lanes have no goroutines: the test takes what is queued, and responds in its place.
type scriptedPeer struct {
	*peer
	from *Transport
	logs logBuffer
}

func newScriptedPeer(t *testing.T) *scriptedPeer {
	p := &scriptedPeer{peer: &peer{replica: 2}}
	p.from = &Transport{
		o:   Options{Replica: 1, Members: newWorld(t).members},
		log: slog.New(slog.NewTextHandler(&p.logs, nil)), peers: map[uint64]*peer{2: p.peer},
	}
	p.from.notify.init()

	for _, kind := range []laneKind{laneUrgent, laneBulk} {
		p.lanes[kind] = newLane(p.from, p.peer, t.Context(), kind, defaultBulkMessages, defaultBulkBytes, bulkTimeout)
	}
	p.link = newLink(p.from, p.peer)
	return p
}

// connect gives a lane a connection that nobody reads.
func (p *scriptedPeer) connect(kind laneKind) *connection {
	socket, _ := net.Pipe()
	conn := &connection{Conn: socket, madeAt: time.Now()}
	p.lanes[kind].newest.Store(conn)
	return conn
}

// request returns the number of the next request for progress, or 0 if none comes.
func (p *scriptedPeer) request() uint64 {
	select {
	case <-p.lanes[laneUrgent].wake:
		return p.lanes[laneUrgent].take(nil)[0].Raft.GetTerm()
	case <-time.After(patience):
		return 0
	}
}

func (p *scriptedPeer) respond(request, arrived uint64) {
	p.link.receive(&raftpb.Message{Type: msgProgressResp.Enum(), Term: &request, Index: &arrived})
	synctest.Wait()
}

func TestALinkIsCheckedWheneverItHasHadWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newScriptedPeer(t)
		conn := p.connect(laneBulk)
		go p.link.run(t.Context())

		for round := range uint64(3) {
			p.from.Send(app(1, 1, 2, round, "entry"))
			sent := conn.offered.Add(100)

			request := p.request()
			if request == 0 {
				t.Fatalf("round %d: expected a check after an entry, found none", round)
			}
			p.respond(request, sent)
			if request := p.request(); request != 0 {
				t.Fatalf("round %d: expected no check once all has arrived, found request %d", round, request)
			}
		}
	})
}

// What it tells may be of a connection that is gone, and would make a new one look finished or stuck.
func TestALateResponseIsNotTakenForTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newScriptedPeer(t)
		if _, responded := p.link.check(t.Context()); responded {
			t.Fatal("expected no response from a silent peer, found one")
		}

		late := p.request()
		p.respond(late, 100)
		p.respond(late+1, 200)
		if report, responded := p.link.check(t.Context()); !responded || report.arrived != 200 {
			t.Errorf("expected the 200 bytes of the second response, found %d (responded: %v)", report.arrived, responded)
		}
	})
}

// Replicas decline to lead for a stalled link, and nothing would end that while nobody checks it.
func TestALinkToASilentPeerDoesNotStayStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newScriptedPeer(t)
		go p.link.run(t.Context())

		p.from.Send(app(1, 1, 2, 1, "entry"))
		for range idleReports + idleReportsRedialled {
			p.respond(p.request(), 0)
		}
		if state := p.from.Link(2); state != LinkStalled {
			t.Fatalf("expected a stalled link, found the state %d", state)
		}

		<-time.After(silencesMax * 2 * responseWait)
		if state := p.from.Link(2); state != LinkUp {
			t.Errorf("expected that nothing bad is known of the link any more, found the state %d", state)
		}
	})
}

// A leader with one stalled link gives way only if it does not count a dead peer as reached.
func TestALinkIsDownWithoutAConnectionForHeartbeats(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*scriptedPeer)
		want   LinkState
	}{
		"none was needed yet":       {func(*scriptedPeer) {}, LinkUp},
		"it is open":                {func(p *scriptedPeer) { p.connect(laneUrgent) }, LinkUp},
		"it has ended":              {func(p *scriptedPeer) { p.connect(laneUrgent).end() }, LinkDown},
		"none could be made":        {func(p *scriptedPeer) { p.lanes[laneUrgent].failure.Store(new("refused")) }, LinkDown},
		"that of entries has ended": {func(p *scriptedPeer) { p.connect(laneBulk).end() }, LinkUp},
		"it has ended on a stalled link": {func(p *scriptedPeer) {
			p.link.stalled.Store(true)
			p.connect(laneUrgent).end()
		}, LinkDown},
	} {
		p := newScriptedPeer(t)
		c.change(p)
		if state := p.from.Link(2); state != c.want {
			t.Errorf("%s: expected the state %d, found %d", name, c.want, state)
		}
	}
}

// Else one attempt to dial that fails would be enough to blame the MTU.
func TestARedialIsFollowedUpUntilALargeMessageHasArrived(t *testing.T) {
	first, second := &connection{}, &connection{}
	stuck := linkReport{conn: first, offered: 1 << 30, arrived: 1 << 20}

	var judge linkJudge
	for range idleReports {
		judge.observe(stuck)
	}
	for _, step := range []struct {
		when   string
		report linkReport
		want   linkAction
	}{
		{"nothing arrives", stuck, actionRedial},
		{"no connection has been made", linkReport{}, actionProbe},
		{"the probe has arrived on a new one", linkReport{conn: second, offered: probeBytes, arrived: probeBytes}, actionRest},
	} {
		if action := judge.observe(step.report); action != step.want {
			t.Errorf("%s: expected the action %d, found %d", step.when, step.want, action)
		}
	}
}

func TestAConnectionFromAfterAnOutageIsKept(t *testing.T) {
	p := newScriptedPeer(t)
	conn := p.connect(laneBulk)

	p.lanes[laneBulk].abortIfOlder(conn.madeAt.Add(-time.Second))
	if !conn.isOpen() {
		t.Error("expected a connection that is newer than the outage to be open, found it closed")
	}
}

func TestOnlyATrimmedPayloadIsDroppedWithoutAnError(t *testing.T) {
	for cause, want := range map[error]int{
		fmt.Errorf("index 5: %w", ErrPayloadTrimmed): 0,
		errors.New("input/output error"):             1,
	} {
		p := newScriptedPeer(t)
		m := app(1, 1, 2, 1, "entry")
		m.Payloads[0].(*fakePayload).err = cause

		bulk := p.lanes[laneBulk]
		bulk.conn = p.connect(laneBulk)
		if err := bulk.write([]*Message{m}); err != nil {
			t.Fatalf("%v: expected the connection to stay in use, found %v", cause, err)
		}
		if logs, drops := p.logs.String(), p.count.drops.Load(); strings.Count(logs, "level=ERROR") != want || drops != 1 {
			t.Errorf("%v: expected %d errors in the log and one drop, found %q and %d", cause, want, logs, drops)
		}
	}
}
