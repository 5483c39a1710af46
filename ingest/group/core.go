package group

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/journal"
)

// core is what the parts of a Coordinator work with: the groups, the writes
// and answers under way, timers and limits.
//
// Nothing is told before it is written: an answer leaves once every write that
// was made by the end of its call is, and a write that has been made is never
// taken back. A group is in groups from its first use until nothing is left of it.
type core struct {
	o      Options
	topics view
	gone   *kerr.Error // why the Coordinator was unloaded

	groups map[string]*groupState
	bare   map[*groupState]bool // groups of which nothing was left when last looked at
	fenced fencedMembers
	broken int // groups that were put out of service since loading
	// retain looks for a group's expired offsets.
	retain func(now int64, g *groupState)

	timers   timers
	calendar journal.Calendar
	room     room

	journal journal.Journal
	answers []response // of the call under way
}

// response is what a call is going to be told.
type response struct {
	call Call
	resp kmsg.Response
}

// groupState is one group: its offsets, and at most one of classic and
// consumer. With neither it is a simple group: committed offsets of clients
// that assign partitions by themselves.
type groupState struct {
	name     string
	offsets  map[string]map[int32]committed
	pending  pending
	classic  *classicGroup
	consumer *consumerGroup // also of a share or Streams group: see groupKind
	out      *outage        // why it is out of service; nil: it is not
}

// hasOffsets: some are committed, or will be.
func (g *groupState) hasOffsets() bool { return len(g.offsets)+len(g.pending.unstable) > 0 }

// isBare: the group has neither members nor offsets, nor a record of its own.
func (g *groupState) isBare() bool {
	return g.out == nil && g.classic == nil && g.consumer == nil && !g.hasOffsets()
}

// bareMax bounds the groups of which nothing is left and that are kept for a
// while, so that calls which leave nothing behind cannot fill the memory.
const bareMax = 10_000

// write adds records to what the call under way changes. The records of one
// call of write change the map as one.
func (c *core) write(records ...Record) { c.journal.Write(records...) }

// writeEach is write for records that need not change the map as one, however
// many there are.
func (c *core) writeEach(records []Record) {
	for i := range records {
		c.write(records[i])
	}
}

// reply answers a call, once everything that has been changed by the end of
// the call under way is written.
func (c *core) reply(call *Call, resp kmsg.Response) {
	c.answers = append(c.answers, response{call: *call, resp: resp})
}

// fail is reply with an error.
func (c *core) fail(call *Call, err *kerr.Error) {
	c.reply(call, ErrorResponse(call.Request, err))
}

// finish closes what a public call has written and answered.
func (c *core) finish() {
	c.journal.Seal() // which may put groups out of service
	for _, a := range c.answers {
		if c.broken > 0 && c.isBroken(a.call.Request) {
			a.resp = ErrorResponse(a.call.Request, kerr.CoordinatorNotAvailable)
		}
		c.journal.Then(a.send)
	}
	clear(c.answers)
	c.answers = c.answers[:0]
	c.journal.Finish()
}

// send answers the call: with why, if the coordinator has ended before all was written.
func (a response) send(why *kerr.Error) {
	if why != nil {
		a.resp = ErrorResponse(a.call.Request, why)
	}
	a.call.Reply(respond(a.call.Request, a.resp))
}

// timer makes fn be called by the first Tick at or after at; one that is set
// under this key already is replaced.
func (c *core) timer(key timerKey, at int64, fn func(now int64)) { c.timers.set(key, at, fn) }

// create makes a group that was not there, while loading.
func (c *core) create(name string) *groupState {
	g := &groupState{name: name}
	c.groups[name] = g
	return g
}

// linger leaves a group of which nothing is left to its next look for expired
// offsets: as in Kafka it is there until then, empty, unless somebody deletes
// it. No record says so; a coordinator that takes over does not know it.
func (c *core) linger(g *groupState) {
	switch {
	case !g.isBare():
		delete(c.bare, g)
	case len(c.bare) < bareMax:
		c.bare[g] = true
	default:
		c.forget(g)
	}
}

// forget drops a group of which nothing is left.
func (c *core) forget(g *groupState) {
	delete(c.bare, g)
	if g.isBare() {
		c.timers.cancel(timerKey{kind: timerRetention, group: g.name})
		delete(c.groups, g.name)
	}
}

// group finds a group, or nil.
func (c *core) group(name string) *groupState { return c.groups[name] }

// ensure finds a group, or makes an empty simple one.
func (c *core) ensure(now int64, name string) *groupState {
	g := c.groups[name]
	if g == nil {
		g = c.create(name)
		c.scheduleRetention(now, g)
	}
	return g
}
