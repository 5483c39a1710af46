package txn

// room is by how much the slot's records may grow, in bytes. New transactional ids
// leave reserve, so that the ones that are there can go on; what these add leaves
// last, so that every transaction can be ended.
type room struct {
	told bool // without, there is no bound
	left int64
}

const (
	roomReserve = 64 << 20
	roomLast    = 16 << 20
	// Ids of more than longID bytes leave roomReserveLong: a flood of them would
	// otherwise keep new groups and ordinary ids out of the shard until they expire.
	longID          = 512
	roomReserveLong = 128 << 20
	// accountRoom is what an account takes beside its id, and memberRoom what a
	// partition or group takes beside its name.
	accountRoom = 256
	memberRoom  = 64
	// membersMost is what the participants of one transaction may take: its end is
	// decided with one record of them all, and the replicated map takes values of 4 MiB.
	membersMost = 4<<20 - accountRoom
)

func (r *room) take(bytes int, leave int64) bool {
	if !r.told {
		return true
	}
	if r.left-int64(bytes) < leave {
		return false
	}
	r.left -= int64(bytes)
	return true
}

// takeID takes the room for a new transactional id.
func (r *room) takeID(id string) bool {
	if len(id) > longID {
		return r.take(accountRoom+len(id), roomReserveLong)
	}
	return r.take(accountRoom+len(id), roomReserve)
}
