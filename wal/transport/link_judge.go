package transport

// The judge counts responses, not time: each shows that small messages pass, and that the peer runs.
const (
	// idleReports is after how many responses without a new byte a connection is made anew (1 s).
	idleReports = 4
	// idleReportsRedialled takes its place on the new connection (2 s), whose first bytes wait in the link's queue too.
	idleReportsRedialled = 8
	// idleReportsStalled takes its place on a stalled link (5 s). A kernel that looks for the MTU itself needs 3 s.
	idleReportsStalled = 20
	// goodReports is how many responses must show new bytes before a stalled link counts as mended (2 s).
	goodReports = 8

	// A link whose bytes have lately come after a pause gets pauseFactor times as long, up to idleReportsStalled. Where
	// large packets wait in a deep queue and small ones pass it, TCP delivers in bursts that are a second apart.
	pauseFactor = 3
	// forgetEvery is after how many responses, or as long a rest, that pause counts for one response less (4 s).
	forgetEvery = 16
)

// linkReport is the outcome of one check.
type linkReport struct {
	// conn is the bulk connection at the time of the request, or nil. offered is what it had been given by then.
	conn    *connection
	offered uint64
	// arrived is what the peer has read of it. held tells that the peer is busy with that, and reads no more for now.
	arrived uint64
	held    bool
}

// linkAction is what follows from a report.
type linkAction uint8

const (
	actionWait   linkAction = iota
	actionRest              // All has arrived.
	actionProbe             // Send a large message.
	actionRedial            // Close the connection, and send a large message on a new one.
)

// linkJudge decides whether a link delivers. A slow link does, however much waits for it.
type linkJudge struct {
	last linkReport
	// idle counts the reports in a row without a new byte, and good those with one since the last redial.
	idle, good int
	// redialled holds from a redial until a large message has arrived. stalled tells that a redial has not helped.
	redialled, stalled bool
	pause              longestPause
}

// longestPause is the most reports without a new byte that a connection has lately recovered from.
type longestPause struct{ reports, age int }

func (p *longestPause) note(reports int) {
	if reports >= p.reports {
		*p = longestPause{reports: reports}
	} else {
		p.pass(1)
	}
}

// pass lets the time of so many reports go by.
func (p *longestPause) pass(reports int) {
	p.age += reports
	*p = longestPause{reports: max(p.reports-p.age/forgetEvery, 0), age: p.age % forgetEvery}
}

func (j *linkJudge) observe(r linkReport) linkAction {
	before := uint64(0)
	if r.conn == j.last.conn {
		before = j.last.arrived
	}
	j.last = r

	moves := r.conn != nil && r.arrived > before
	done := r.conn != nil && r.arrived >= r.offered
	if !moves && !done && !r.held {
		return j.observeIdle()
	}

	if moves && !j.stalled {
		j.pause.note(j.idle)
	}
	j.idle = 0
	if moves {
		j.good++
	}
	if moves && r.arrived >= probeBytes && (!j.stalled || j.good >= goodReports) {
		j.redialled, j.stalled = false, false
	}

	switch {
	case !done:
		return actionWait
	case j.redialled:
		return actionProbe
	}
	return actionRest
}

// patience is after how many reports without a new byte the connection is made anew.
func (j *linkJudge) patience() int {
	least := idleReports
	switch {
	case j.stalled:
		least = idleReportsStalled
	case j.redialled:
		least = idleReportsRedialled
	}
	return min(max(least, pauseFactor*(j.pause.reports+1)), idleReportsStalled)
}

func (j *linkJudge) observeIdle() linkAction {
	j.idle++
	if j.idle >= j.patience() {
		j.stalled, j.redialled = j.redialled, true
		j.idle, j.good = 0, 0
		return actionRedial
	}

	// A lane dials only for a message, and drops those that come between two attempts.
	if j.redialled && j.last.conn == nil {
		return actionProbe
	}
	return actionWait
}
