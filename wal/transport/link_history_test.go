package transport

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOccasionalLostResponsesDoNotEndTheChecks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newScriptedPeer(t)
		p.connect(laneBulk).offered.Add(1 << 20)
		go p.link.run(t.Context())
		p.from.Send(app(1, 1, 2, 1, "entry"))

		for round := range uint64(2 * silencesMax) {
			p.request() // This one gets no response.
			request := p.request()
			if request == 0 {
				t.Fatalf("round %d: expected checks while bytes are in flight, found none", round)
			}
			p.respond(request, round+1)
		}
	})
}

// A link with a deep queue delivers in bursts, so it gets more time. That outlasts a short idle period, but not a long one.
func TestOnlyARecentPauseDelaysARedial(t *testing.T) {
	for idle, wantOpen := range map[time.Duration]bool{time.Second: true, time.Minute: false} {
		synctest.Test(t, func(t *testing.T) {
			const entryBytes = 100
			p := newScriptedPeer(t)
			conn := p.connect(laneBulk)
			go p.link.run(t.Context())

			// The first entry arrives just in time.
			conn.offered.Add(entryBytes)
			p.from.Send(app(1, 1, 2, 1, "first"))
			for range idleReports - 1 {
				p.respond(p.request(), 0)
			}
			p.respond(p.request(), entryBytes)

			<-time.After(idle)

			// The second does not.
			conn.offered.Add(entryBytes)
			p.from.Send(app(1, 1, 2, 2, "second"))
			for range 1 + idleReports { // The first report after an idle period is the baseline.
				p.respond(p.request(), entryBytes)
			}

			if open := conn.isOpen(); open != wantOpen {
				t.Errorf("idle for %v: expected open to be %v, found %v", idle, wantOpen, open)
			}
		})
	}
}

// observeProgress shows the judge n reports of a new connection, each with one more large message.
func observeProgress(judge *linkJudge, n uint64) {
	conn := &connection{}
	for i := range n {
		judge.observe(linkReport{conn: conn, offered: 1 << 30, arrived: (i + 1) * probeBytes})
	}
}

// observeNoProgress repeats the last report n times.
func observeNoProgress(judge *linkJudge, n int) {
	for range n {
		judge.observe(judge.last)
	}
}

func TestProgressBeforeAStallDoesNotCountForTheRecovery(t *testing.T) {
	var judge linkJudge
	observeProgress(&judge, goodReports)
	observeNoProgress(&judge, idleReports+idleReportsRedialled)
	observeProgress(&judge, goodReports-1)

	if !judge.stalled {
		t.Errorf("expected a stalled link until %d new reports show progress, found it up", goodReports)
	}
}

// Otherwise the next stall would take much longer to detect.
func TestAStallIsNotMistakenForADeepQueue(t *testing.T) {
	judge := linkJudge{stalled: true, redialled: true}
	observeNoProgress(&judge, idleReportsStalled-1)
	observeProgress(&judge, goodReports)

	if found := judge.patience(); found != idleReports {
		t.Errorf("expected a patience of %d reports after the recovery, found %d", idleReports, found)
	}
}
