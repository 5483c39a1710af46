package group

// room is what the slot's records may still grow by. Whatever makes them larger
// at a client's wish takes its room before anything changes, so that who asks
// hears that there is none, and nobody else notices: a write that the shard
// refuses would end the Coordinator for all groups.
//
// Room has three parts. New groups leave the reserve, which is for what the groups
// that are there need to go on: members that are started again, offsets of new
// partitions. These leave the last of it, which is for what the coordinator writes by
// itself: generations and targets.
type room struct {
	told bool // without, there is no bound
	left int64
	// promised is what members have taken whose records are yet to be written: a
	// classic group's are with its next generation.
	promised int64
}

// roomReserve is the reserve, in bytes: a quarter of what a shard has. roomLast is
// the last of it.
const (
	roomReserve = 64 << 20
	roomLast    = 16 << 20
)

// recordOverhead is what a record takes beside its key and its value.
const recordOverhead = 64

// tell tells what there is.
func (r *room) tell(bytes int64) { r.told, r.left = true, bytes-r.promised }

// grow takes room for something new; known: of a group that is there.
func (r *room) grow(bytes int, known bool) bool {
	if known {
		return r.goOn(bytes)
	}
	return r.take(int64(bytes), roomReserve)
}

// goOn takes room for more of something that is there.
func (r *room) goOn(bytes int) bool { return r.take(int64(bytes), roomLast) }

func (r *room) take(bytes, leave int64) bool {
	if bytes <= 0 || !r.told {
		return true
	}
	if r.left-bytes < leave {
		return false
	}
	r.left -= bytes
	return true
}

// noRoom is what who asks is told.
const noRoom = "The coordinator has no room for more groups, members and offsets: delete groups that are not needed."

// isKnown: records say that the group is there.
func (g *groupState) isKnown() bool {
	return g != nil && (g.consumer != nil || g.classic != nil && g.classic.stored || g.hasOffsets())
}

// promise notes room that members of a group have taken, until it is written.
func (c *classics) promise(cg *classicGroup, bytes int) {
	if bytes > 0 {
		cg.promised += int64(bytes)
		c.room.promised += int64(bytes)
	}
}

// settle ends the promises to a group: all of it is written, or it is gone.
func (c *classics) settle(cg *classicGroup) {
	c.room.promised -= cg.promised
	cg.promised = 0
}
