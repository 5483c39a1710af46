package transport

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// faultyPath lies between a transport and its peers. A connection that has lost a write delivers nothing more, as with TCP.
type faultyPath struct {
	// loses tells whether a write is lost. age numbers the connections.
	loses atomic.Pointer[func(age int64, bytes int) bool]
	made  atomic.Int64
}

func checkingLinks(o *Options) { o.checkPause = 0 }

func (p *faultyPath) use(o *Options) {
	checkingLinks(o)
	o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
		return &faultyConn{Conn: conn, path: p, age: p.made.Add(1)}, err
	}
}

func (p *faultyPath) lose(f func(age int64, bytes int) bool) { p.loses.Store(&f) }

type faultyConn struct {
	net.Conn
	path  *faultyPath
	age   int64
	stuck atomic.Bool
}

func (c *faultyConn) Write(b []byte) (int, error) {
	if loses := c.path.loses.Load(); c.stuck.Load() || loses != nil && (*loses)(c.age, len(b)) {
		c.stuck.Store(true)
		return len(b), nil
	}
	return c.Conn.Write(b)
}

const ethernetMTU = 1500

var largePayload = strings.Repeat("x", 100_000)

func TestAConnectionThatStopsDeliveringIsMadeAnew(t *testing.T) {
	t.Parallel()
	w, path := newWorld(t), &faultyPath{}
	a, b := w.add(1, path.use), w.add(2, nil)
	a.Send(app(1, 1, 2, 1, "first"))
	next(t, b.rec.in)

	// A firewall has forgotten this one connection.
	path.lose(func(age int64, _ int) bool { return age == 1 })
	a.Send(app(1, 1, 2, 2, "lost"))
	eventually(t, "a probe arrives on a new connection", func() bool { return b.peerStats(1).BytesIn > probeBytes })

	a.Send(app(1, 1, 2, 3, largePayload))
	if in := next(t, b.rec.in); in.HW != 3 {
		t.Errorf("expected the third message, found %+v", in)
	}
	if logs := a.logs.String(); strings.Contains(logs, "MTU") || !strings.Contains(logs, "stopped delivering") {
		t.Errorf("expected a redial and no word of the MTU, found %s", logs)
	}
}

func TestALinkThatPassesOnlySmallPacketsHasStalled(t *testing.T) {
	t.Parallel()
	w, path := newWorld(t), &faultyPath{}
	a, _ := w.add(1, path.use), w.add(2, nil)

	path.lose(func(_ int64, bytes int) bool { return bytes > ethernetMTU })
	a.Send(app(1, 1, 2, 1, largePayload))
	eventually(t, "the link has stalled", func() bool { return a.Link(2) == LinkStalled })

	// No shard sends anything now: the transport finds out by itself.
	path.loses.Store(nil)
	eventually(t, "the link is up", func() bool { return a.Link(2) == LinkUp })
	if logs := a.logs.String(); strings.Count(logs, "Check the MTU") != 1 || !strings.Contains(logs, "reach another broker again") {
		t.Errorf("expected one line of the fault and one of its end, found %s", logs)
	}
}

func TestAPeerThatIsSlowToTakeEntriesKeepsItsConnection(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	a, b := w.add(1, checkingLinks), w.add(2, nil)
	release := b.rec.block()
	for i := range uint64(20) {
		a.Send(app(1, 1, 2, i, largePayload))
	}

	eventually(t, "it has responded often", func() bool { return a.peerStats(2).FramesIn > 2*idleReports+1 })
	release()
	for i := range uint64(20) {
		if in := next(t, b.rec.in); in.HW != i {
			t.Fatalf("expected message %d, found %d", i, in.HW)
		}
	}
	if stats := a.peerStats(2); stats.Connects != 2 || a.Link(2) != LinkUp {
		t.Errorf("expected one connection for each lane, found %+v", stats)
	}
}

func TestEntriesGetANewConnectionWhenHeartbeatsNeededOne(t *testing.T) {
	w := newWorld(t)
	a, b := w.add(1, nil), w.add(2, nil)
	a.Send(app(1, 1, 2, 1, "entry"))
	a.Send(heartbeat(1, 1, 2, 1))
	next(t, b.rec.in)
	next(t, b.rec.in)

	lanes := a.peer(2, false).lanes
	bulk := lanes[laneBulk].newest.Load()
	lanes[laneUrgent].newest.Load().end() // as the kernel does in an outage
	a.Send(heartbeat(1, 1, 2, 2))
	next(t, b.rec.in)
	if bulk.isOpen() {
		t.Error("the connection for entries has outlived the outage")
	}
}

func TestAQuietShardPassesTheBacklogOfABusyOne(t *testing.T) {
	const busy, quiet, backlog = 1, 2, 40
	w := newWorld(t)
	a := w.add(1, func(o *Options) { o.SocketBuffer, o.BulkMessages = 64<<10, backlog })
	b := w.add(2, func(o *Options) { o.SocketBuffer = 64 << 10 })

	release := b.rec.block()
	megabyte := strings.Repeat("x", 1<<20)
	for i := range uint64(2 * backlog) { // The queue is full, too.
		a.Send(app(busy, 1, 2, i, megabyte))
	}
	a.Send(app(quiet, 1, 2, 0, "order"))
	release()

	for before := 0; next(t, b.rec.in).Shard != quiet; before++ {
		if before > 2 {
			t.Fatal("the quiet shard waits for more than was under way")
		}
	}
}

// Else a wrong MTU would take ten seconds to be found, however long ago the link was full.
func TestAPauseIsForgottenWhileALinkRests(t *testing.T) {
	judge := linkJudge{pause: longestPause{reports: idleReportsStalled}}
	judge.pause.pass(idleReportsStalled * forgetEvery)
	if found := judge.patience(); found != idleReports {
		t.Errorf("expected a patience of %d reports, found %d", idleReports, found)
	}
}

func TestTheJudgeOfALink(t *testing.T) {
	first, second := &connection{}, &connection{}
	waiting := func(conn *connection, arrived uint64) linkReport {
		return linkReport{conn: conn, offered: 1 << 30, arrived: arrived}
	}
	trickle := func(conn *connection, reports int) (all []linkReport) {
		for i := range reports {
			all = append(all, waiting(conn, probeBytes+uint64(i/(idleReports-1))))
		}
		return all
	}
	idle := func(conn *connection, arrived uint64, reports int) []linkReport {
		return slices.Repeat([]linkReport{waiting(conn, arrived)}, reports)
	}
	stuck := func(conn *connection) []linkReport { return idle(conn, 0, idleReports) }
	stuckAgain := func(conn *connection) []linkReport { return idle(conn, 0, idleReportsRedialled) }
	stalls := slices.Concat(stuck(first), stuckAgain(first))

	// bursts brings new bytes after each of these pauses.
	bursts := func(conn *connection, pauses ...int) (all []linkReport) {
		for i, pause := range pauses {
			all = slices.Concat(all, idle(conn, uint64(i)*probeBytes, pause), idle(conn, uint64(i+1)*probeBytes, 1))
		}
		return all
	}
	recovered := slices.Concat([]int{3}, make([]int, 3*forgetEvery), []int{idleReports})

	for name, c := range map[string]struct {
		reports []linkReport
		redials int
		stalled bool
	}{
		"a full link":                {reports: trickle(first, 1000)},
		"a peer with a slow disk":    {reports: slices.Repeat([]linkReport{{conn: first, offered: 1, held: true}}, 1000)},
		"a redial helps":             {reports: slices.Concat(stuck(first), trickle(second, 9)), redials: 1},
		"it helps each time":         {reports: slices.Concat(stuck(first), trickle(second, 1), stuck(second)), redials: 2},
		"a redial does not help":     {reports: slices.Concat(stuck(first), stuckAgain(second)), redials: 2, stalled: true},
		"no connection can be made":  {reports: slices.Concat(stuck(first), stuckAgain(nil)), redials: 2, stalled: true},
		"a few bytes pass at first":  {reports: slices.Concat(stuck(first), idle(second, 99, 1), stuckAgain(second)), redials: 2, stalled: true},
		"one large message passes":   {reports: slices.Concat(stalls, trickle(second, 1)), redials: 2, stalled: true},
		"they pass for a while":      {reports: slices.Concat(stalls, trickle(second, goodReports*idleReports)), redials: 2},
		"a stalled link has pauses":  {reports: slices.Concat(stalls, idle(first, 0, idleReportsStalled)), redials: 3, stalled: true},
		"a queue grows to 3 s":       {reports: bursts(first, 1, 2, 4, 6, 12, 12, 6, 12)},
		"a queue of 1.5 s is sudden": {reports: slices.Concat(stuck(first), bursts(second, 6, 6, 12, 6)), redials: 1},
		"a pause is forgotten":       {reports: bursts(first, recovered...), redials: 1},
		"a deep queue hides no MTU":  {reports: slices.Concat(bursts(first, 3, 11), idle(first, 0, 2*idleReportsStalled)), redials: 2, stalled: true},
	} {
		var judge linkJudge
		redials := 0
		for _, r := range c.reports {
			if judge.observe(r) == actionRedial {
				redials++
			}
		}
		if redials != c.redials || judge.stalled != c.stalled {
			t.Errorf("%s: expected %d redials and stalled %v, found %d and %v", name, c.redials, c.stalled, redials, judge.stalled)
		}
	}
}
