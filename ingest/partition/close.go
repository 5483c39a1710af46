package partition

import "errors"

// Close makes a shard refuse all that changes what clients see: records, transactions, groups, log
// starts and moves. Uploads and merges go on. So a snapshot of a closed shard has all that it has
// ever acknowledged, whoever leads it later.
type Close struct {
	// Token names the request for which the shard is closed. 0 opens it again.
	Token uint64
}

// ErrClosed refuses a command in a shard that has applied a Close.
var ErrClosed = errors.New("partition: the cluster takes no writes, since another site takes its place")

// ClosedFor returns the token of the Close in force in a shard, or 0.
func ClosedFor(s *Set) uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.applied.closed
}

// refusedWhenClosed tells the items that a closed shard does not apply.
func (k itemKind) refusedWhenClosed() bool {
	switch k {
	case itemProduce, itemMarker, itemCopy, itemBegin, itemCoordinator, itemShare, itemProducerIDs,
		itemDeleteRecords, itemLogStarts, itemFreeze, itemAdopt, itemDecide, itemConclude, itemDepart:
		return true
	default:
		return false
	}
}

// refusesAsClosed tells whether apply would refuse a command because of a Close that is applied or in
// flight. A producer with acks=1 has its response before apply, so Prepare must know.
func (s *stateMachine) refusesAsClosed(cmd any) bool {
	if s.applied.closed == 0 && s.proposed.closing == 0 {
		return false
	}

	switch cmd.(type) {
	case *Produce, *Copy, *EndTransaction:
		return true
	}
	_, kind, err := appendCommand(nil, cmd)
	return err == nil && kind.refusedWhenClosed()
}
