package transport

// The judge counts responses, not time: each shows that small messages pass, and that the peer runs.
const (
	// idleReports is after how many responses without a new byte a connection is made anew (1 s).
	idleReports = 4
	// idleReportsStalled takes its place on a stalled link (5 s). A kernel that looks for the MTU itself needs 3 s.
	idleReportsStalled = 20
	// goodReports is how many responses must show new bytes before a stalled link counts as mended (2 s).
	goodReports = 8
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

func (j *linkJudge) observeIdle() linkAction {
	j.idle++
	if j.idle >= idleReportsStalled || j.idle >= idleReports && !j.stalled {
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
