package group

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Coordinator owns the groups of one slot. It is not safe for concurrent use:
// one goroutine drives it.
//
// It hands each call to the part that it is for. A part changes only its own
// state and what is in core; consumers and offsets use classics, never the
// other way round.
type Coordinator struct {
	*core
	classics  *classics
	consumers *consumers
	guests    *guests
	offsets   *offsets
	// transactions uses offsets.
	transactions *transactions

	loaded  bool
	loading loading
}

// New returns an empty Coordinator: Load and Loaded come next.
func New(o Options, t Topics) *Coordinator {
	s := &core{o: o, topics: view{t}, groups: make(map[string]*groupState), bare: make(map[*groupState]bool)}
	c := &Coordinator{core: s, classics: &classics{core: s}}
	c.consumers = newConsumers(s, c.classics)
	c.guests = &guests{consumers: c.consumers}
	c.offsets = &offsets{core: s, classics: c.classics, byTopic: make(map[[16]byte]map[*groupState]int)}
	c.transactions = &transactions{offsets: c.offsets, ended: make(map[int64]endedTransaction), most: endedMax}
	s.retain, s.journal.Sift = c.retain, s.sound
	return c
}

// Load takes one record of the slot's map, in the order of keys. An error means
// that the record is damaged or of a newer version: its group is out of service,
// and the others are not. Loading goes on; each further record of that group
// gives the same error.
func (c *Coordinator) Load(key string, value []byte) error {
	k, err := parseKey(key)
	if err != nil {
		return err
	}
	if k.kind == kindEnded { // of no group
		return c.transactions.loadEnded(k, value)
	}
	c.loading.add(k.group, key)
	g := c.group(k.group)
	if g == nil {
		g = c.create(k.group)
	}
	if g.out != nil {
		g.out.keys = c.loading.keys
		return g.out.why
	}
	switch {
	case k.kind == kindOffset:
		err = c.offsets.loadOffset(g, k, value)
	case k.kind == kindPending:
		err = c.offsets.loadPending(g, k, value)
	case k.kind == kindClassic || k.kind == kindClassicMember:
		if err = loadClassic(g, k, value); err == nil {
			c.calendar.Saw(g.classic.since)
		}
	case k.kind >= kindConsumerFirst:
		err = c.consumers.loadConsumer(g, k, value)
	default:
		err = fmt.Errorf("kind %d is not known here: written by a newer version; run that", k.kind)
	}
	if err != nil {
		err = fmt.Errorf("record of group %q, key %x: %w", k.group, key, err)
		c.giveUp(g, err)
	}
	return err
}

// Loaded ends loading, and begins to serve. All sessions begin anew. now is in
// milliseconds, here and in all calls.
func (c *Coordinator) Loaded(now int64) {
	defer c.finish()
	c.loaded, c.loading = true, loading{}
	c.calendar.Begin(now)
	for _, name := range c.names() {
		g := c.groups[name]
		if g.out != nil {
			continue
		}
		if g.classic != nil {
			c.classics.classicLoaded(now, g)
		}
		if g.consumer != nil {
			c.consumers.consumerLoaded(now, g)
		}
		c.scheduleRetention(now, g)
	}
	c.offsets.dropDeleted()
	if len(c.transactions.ended) > 0 {
		c.transactions.watchEnded(now)
	}
}

// Handle works on a call. Its answer leaves from within this call or a later
// one. Timers that are due fire in Tick only: a member whose heartbeat waited
// while the broker was slow is not punished for it.
func (c *Coordinator) Handle(now int64, call Call) {
	defer c.finish()
	switch {
	case c.gone != nil:
		c.reply(&call, ErrorResponse(call.Request, c.gone))
		return
	case !c.loaded:
		c.reply(&call, ErrorResponse(call.Request, kerr.CoordinatorLoadInProgress))
		return
	case c.outOf(&call):
		return
	}
	switch r := call.Request.(type) {
	case *kmsg.JoinGroupRequest:
		c.join(now, &call, r)
		call.taken()
	case *kmsg.SyncGroupRequest:
		c.sync(now, &call, r)
		r.GroupAssignment = nil // whoever waits keeps none of it
		call.taken()
	case *kmsg.HeartbeatRequest:
		c.heartbeat(now, &call, r)
	case *kmsg.LeaveGroupRequest:
		c.leave(now, &call, r)
	case *kmsg.OffsetCommitRequest:
		c.offsets.offsetCommit(now, &call, r)
	case *kmsg.TxnOffsetCommitRequest:
		c.transactions.txnOffsetCommit(now, &call, r)
	case *EndTransaction:
		c.transactions.endTransaction(now, &call, r)
	case *kmsg.OffsetFetchRequest:
		c.offsets.offsetFetch(&call, r)
	case *kmsg.OffsetDeleteRequest:
		c.offsets.offsetDelete(&call, r)
	case *kmsg.DescribeGroupsRequest:
		c.describeGroups(&call, r)
	case *kmsg.ListGroupsRequest:
		c.listGroups(&call, r)
	case *kmsg.DeleteGroupsRequest:
		c.deleteGroups(&call, r)
	case *kmsg.ConsumerGroupHeartbeatRequest:
		c.consumers.consumerHeartbeat(now, &call, r)
	case *kmsg.ConsumerGroupDescribeRequest:
		c.consumers.consumerDescribe(now, &call, r)
	case *kmsg.ShareGroupHeartbeatRequest:
		shares{c.consumers}.heartbeat(now, &call, r)
	case *kmsg.ShareGroupDescribeRequest:
		shares{c.consumers}.describe(&call, r)
	case *kmsg.AlterShareGroupOffsetsRequest:
		shares{c.consumers}.alterOffsets(now, &call, r)
	case *kmsg.DeleteShareGroupOffsetsRequest:
		shares{c.consumers}.deleteOffsets(now, &call, r)
	case *IsAddedPartition:
		shares{c.consumers}.isAddedPartition(&call, r)
	case *LastAttempt:
		shares{c.consumers}.lastAttempt(now, &call, r)
	case *kmsg.StreamsGroupHeartbeatRequest:
		streams{c.consumers}.heartbeat(now, &call, r)
	case *kmsg.StreamsGroupDescribeRequest:
		streams{c.consumers}.describe(&call, r)
	default:
		panic(fmt.Sprintf("group: a coordinator was given a request of key %d, which it has no part in", call.Request.Key()))
	}
}

func (c *Call) taken() {
	if c.Taken != nil {
		c.Taken()
	}
}

// Tick fires the timers that are due.
func (c *Coordinator) Tick(now int64) {
	defer c.finish()
	for t := c.timers.next(now); t != nil; t = c.timers.next(now) {
		t.fn(now)
	}
}

// Deadline is when Tick shall be called next; false: nothing is to be done by time.
func (c *Coordinator) Deadline() (int64, bool) { return c.timers.deadline() }

// SetTopics tells of changed topics. Offsets of topics that were deleted go.
func (c *Coordinator) SetTopics(now int64, t Topics) {
	defer c.finish()
	c.topics, c.consumers.targets.matcher.names = view{t}, nil
	if !c.loaded || c.gone != nil {
		return
	}
	c.offsets.dropDeleted()
	for _, name := range c.names() {
		if g := c.groups[name]; g.consumer != nil {
			c.consumers.consumerTopics(now, g)
		}
	}
}

// Configure changes the options. They hold for what comes.
func (c *Coordinator) Configure(o Options) { c.o = o }

// SetWall tells what the wall clock says, in ms since 1970, when the steady time
// is now. Without it, it says the same.
func (c *Coordinator) SetWall(now, wall int64) { c.calendar.Set(now, wall) }

// SetRoom tells by how many bytes the slot's records may grow, each counted with
// its key, its value and 64 more. Without it, there is no bound.
func (c *Coordinator) SetRoom(bytes int64) { c.room.tell(bytes) }

// Writes takes the writes that were made since it was last asked, in order.
func (c *Coordinator) Writes() []Write { return c.journal.Writes() }

// Written tells that all writes up to number are replicated, and releases the
// answers that waited for them.
func (c *Coordinator) Written(number uint64) { c.journal.Written(number) }

// Unload ends the Coordinator: everyone who waits, and every call that comes,
// is answered with err, for it is not known which writes will last.
func (c *Coordinator) Unload(err *kerr.Error) {
	defer c.finish()
	if c.gone != nil {
		return
	}
	c.gone = err
	c.journal.End(err)
	for _, a := range c.answers { // of a call that has panicked
		a.send(err)
	}
	c.answers = nil
	c.guests.later.end(err)
	c.guests.later = nil
	for _, name := range c.names() {
		if g := c.groups[name].classic; g != nil {
			g.abandon(err)
		}
	}
	c.timers.clear()
	c.groups = nil
}

// finish ends each public call.
func (c *Coordinator) finish() {
	c.consumers.targets.matcher.spent = 0
	c.core.finish()
}
