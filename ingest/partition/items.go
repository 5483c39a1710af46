package partition

import (
	"encoding/binary"
	"fmt"
	"math"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/batch"
)

// itemKind tells what an item's body holds; see the package comment.
type itemKind uint8

const (
	itemProduce itemKind = iota + 1
	itemCreate
	itemDelete
	itemConfig
	itemDeleteRecords
	itemProducerIDs
	itemTier
	itemRun
	itemCoordinator
	itemCollected
	itemLogStarts
	itemCleaned
	itemBegin
	itemMarker
	itemCopy
	itemFreeze
	itemAdopt
	itemDecide
	itemConclude
	itemForget
	itemDepart
	itemProducerExpiry
	itemDropSegments
	itemShare
	itemClose
	itemKinds // one more than the last
)

const itemHeaderLen = 12

// itemVersion is the newest version of a kind. Only runs have had a second one: with
// garbage.
func itemVersion(k itemKind) uint8 {
	if k == itemRun {
		return 2
	}
	return 1
}

// item is one parsed item; body points into the payload at position pos.
type item struct {
	kind    itemKind
	version uint8
	ref     format.PartitionRef
	body    []byte
	pos     int
}

// written tells whether the item is a batch, which the tail will name.
func (it *item) written() bool { return it.kind.written() }

func (k itemKind) written() bool { return k == itemProduce || k == itemMarker || k == itemCopy }

// recent tells that only binaries know the item that know images of version 4.
func (it *item) recent() bool { return it.kind >= itemCollected || it.version > 1 }

// nextItem parses the item at pos of payload.
func nextItem(payload []byte, pos int) (it item, next int, err error) {
	rest := payload[pos:]
	if len(rest) < itemHeaderLen {
		return it, 0, fmt.Errorf("item at %d: expected %d bytes, found %d: %w", pos, itemHeaderLen, len(rest), ErrCorrupt)
	}
	n := uint64(binary.LittleEndian.Uint32(rest))
	it = item{
		kind: itemKind(rest[4]), version: rest[5],
		ref: format.PartitionRef(binary.LittleEndian.Uint32(rest[8:])),
		pos: pos + itemHeaderLen,
	}
	if it.kind == 0 || it.kind >= itemKinds || it.version > itemVersion(it.kind) {
		return it, 0, fmt.Errorf("item at %d: kind %d version %d: %w", pos, it.kind, rest[5], ErrNewerVersion)
	}
	if it.version == 0 || rest[6] != 0 || rest[7] != 0 {
		return it, 0, fmt.Errorf("item at %d: version %d, reserved % x: %w", pos, rest[5], rest[6:8], ErrCorrupt)
	}
	if n > uint64(len(rest)-itemHeaderLen) {
		return it, 0, fmt.Errorf("item at %d: expected %d bytes of body, found %d: %w", pos, n, len(rest)-itemHeaderLen, ErrCorrupt)
	}
	it.body = rest[itemHeaderLen : itemHeaderLen+int(n)]
	return it, it.pos + int(n), nil
}

// beginItem appends an item's header; endItem sets its length.
func beginItem(b []byte, kind itemKind, version uint8, ref format.PartitionRef) []byte {
	b = append(b, 0, 0, 0, 0, byte(kind), version, 0, 0)
	return binary.LittleEndian.AppendUint32(b, uint32(ref))
}

func endItem(b []byte, start int) []byte {
	binary.LittleEndian.PutUint32(b[start:], uint32(len(b)-start-itemHeaderLen))
	return b
}

// itemBatch returns a produce item's batch: exactly one, with a sound header.
func itemBatch(body []byte) (batch.Batch, error) {
	b, rest, err := batch.Next(body)
	if err != nil {
		return nil, fmt.Errorf("produce item: %w: %w", ErrCorrupt, err)
	}
	if len(rest) != 0 || b.LastOffsetDelta() < 0 || b.BaseOffset() < 0 || b.BaseOffset() > math.MaxInt64-math.MaxInt32-1 {
		return nil, fmt.Errorf("produce item: %d bytes too many, offset %d+%d: %w", len(rest), b.BaseOffset(), b.LastOffsetDelta(), ErrCorrupt)
	}
	return b, nil
}

// CheckPayload verifies a payload's structure and the CRC of every batch in
// it. A follower calls it before it appends the entry.
func CheckPayload(payload []byte) error {
	for pos := 0; pos < len(payload); {
		it, next, err := nextItem(payload, pos)
		if err != nil {
			return err
		}
		if it.written() {
			b, err := itemBatch(it.body)
			if err == nil && it.kind == itemMarker {
				_, err = ReadMarker(b)
			}
			if err != nil {
				return fmt.Errorf("item at %d: %w", pos, err)
			}
			if err := b.CheckCRC(); err != nil {
				return fmt.Errorf("item at %d: %w: %w", pos, ErrCorrupt, err)
			}
		} else if _, err := decodeCommand(it); err != nil {
			return fmt.Errorf("item at %d: %w", pos, err)
		}
		pos = next
	}
	return nil
}

// versionOf is the version of a command's item: the lowest that holds it.
func versionOf(cmd any) uint8 {
	if c, ok := cmd.(*CommitRun); ok && c.recent() {
		return 2
	}
	return 1
}

// appendCommand appends the body of every command but Produce, and returns
// its kind.
func appendCommand(b []byte, cmd any) ([]byte, itemKind, error) {
	switch c := cmd.(type) {
	case *CreatePartition:
		b = append(b, c.Key.Topic[:]...)
		b = binary.AppendVarint(b, int64(c.Key.Partition))
		b = binary.AppendVarint(b, int64(c.EpochBase))
		return appendConfig(appendString(b, c.Name), c.Config), itemCreate, nil
	case moveCommand:
		b, kind := c.append(b)
		return b, kind, nil
	case *DeletePartition:
		return b, itemDelete, nil
	case *SetConfig:
		b = append(b, c.Topic[:]...)
		b = binary.AppendVarint(b, c.Revision)
		return appendConfig(b, c.Config), itemConfig, nil
	case *DeleteRecords:
		return binary.AppendVarint(b, c.Offset), itemDeleteRecords, nil
	case *AllocateProducerIDs:
		return binary.AppendVarint(b, c.Count), itemProducerIDs, nil
	case *SetProducerExpiry:
		return binary.AppendVarint(b, int64(c.Milli)), itemProducerExpiry, nil
	case *Close:
		return binary.AppendUvarint(b, c.Token), itemClose, nil
	case *TierSegment:
		return format.AppendSegmentRow(b, &c.Row), itemTier, nil
	case *CommitRun:
		b = format.AppendRunRow(b, &c.Run)
		b = binary.AppendUvarint(b, uint64(len(c.Replaces)))
		for _, id := range c.Replaces {
			b = binary.AppendUvarint(b, uint64(id))
		}
		b = format.AppendFenceRow(b, &c.Fence)
		if c.recent() {
			b = appendNames(b, c.Garbage)
		}
		return b, itemRun, nil
	case *Collected:
		b = binary.AppendUvarint(b, c.UpTo)
		return appendAscending(b, c.Spared), itemCollected, nil
	case *DropSegments:
		return appendAscending(b, c.IDs), itemDropSegments, nil
	case *ShareWrite:
		return c.appendTo(append(b, byte(c.Op))), itemShare, nil
	case *MoveLogStarts:
		return appendLogStarts(b, c.Starts), itemLogStarts, nil
	case *MarkCleaned:
		return appendCleaned(b, c.Partitions), itemCleaned, nil
	case *CoordinatorWrite:
		return appendCoordinatorWrite(b, c), itemCoordinator, nil
	case *BeginTransaction:
		b = binary.AppendVarint(b, c.ProducerID)
		b = binary.AppendVarint(b, int64(c.Epoch))
		return binary.AppendUvarint(b, c.Number), itemBegin, nil
	}
	return b, 0, fmt.Errorf("command %T: %w", cmd, ErrInvalidCommand)
}

// decodeCommand parses what appendCommand wrote. The keys of commands on one
// partition are not in the body: the item's header names the partition.
func decodeCommand(it item) (cmd any, err error) {
	d := &decoder{buf: it.body}
	switch it.kind {
	case itemCreate:
		c := &CreatePartition{}
		copy(c.Key.Topic[:], d.bytes(len(metadata.TopicID{})))
		c.Key.Partition, c.EpochBase = d.int32("partition"), d.int32("epoch base")
		c.Name = d.string(maxName, "topic name")
		c.Config = d.config()
		cmd = c
	case itemFreeze, itemAdopt, itemDecide, itemConclude, itemForget, itemDepart:
		cmd = d.moveCommand(it.kind)
	case itemDelete:
		cmd = &DeletePartition{}
	case itemConfig:
		c := &SetConfig{}
		copy(c.Topic[:], d.bytes(len(metadata.TopicID{})))
		c.Revision = d.varint()
		c.Config = d.config()
		cmd = c
	case itemDeleteRecords:
		cmd = &DeleteRecords{Offset: d.varint()}
	case itemProducerIDs:
		cmd = &AllocateProducerIDs{Count: d.varint()}
	case itemProducerExpiry:
		cmd = &SetProducerExpiry{Milli: d.int32("producer expiry")}
	case itemClose:
		cmd = &Close{Token: d.uvarint()}
	case itemTier:
		row, rest, err := format.DecodeSegmentRow(d.rest())
		d.after(rest, err)
		cmd = &TierSegment{Row: row}
	case itemRun:
		c := &CommitRun{}
		var rest []byte
		c.Run, rest, err = format.DecodeRunRow(d.rest())
		d.after(rest, err)
		n := int(d.u32("replaced runs"))
		for i := 0; i < n && d.err == nil; i++ {
			c.Replaces = append(c.Replaces, d.u32("replaced run"))
		}
		c.Fence, rest, err = format.DecodeFenceRow(d.rest())
		d.after(rest, err)
		if it.version > 1 {
			c.Garbage = d.names()
		}
		cmd = c
	case itemCollected:
		cmd = &Collected{UpTo: d.uvarint(), Spared: d.ascending(MaxGarbageNames, "spared commits")}
	case itemDropSegments:
		cmd = &DropSegments{IDs: d.ascending(MaxGarbageNames, "segments")}
	case itemShare:
		cmd = &ShareWrite{Op: ShareOp(d.u8()), Share: d.share()}
	case itemLogStarts:
		cmd = &MoveLogStarts{Starts: d.logStarts()}
	case itemCleaned:
		cmd = &MarkCleaned{Partitions: d.cleaned()}
	case itemCoordinator:
		cmd = d.coordinatorWrite()
	case itemBegin:
		cmd = &BeginTransaction{ProducerID: d.varint(), Epoch: d.int16("producer epoch"), Number: d.uvarint()}
	default:
		d.fail("item kind %d", it.kind)
	}
	return cmd, d.end()
}

// checkCommand checks what needs no state.
func checkCommand(cmd any) error {
	bad := func(what string, found any) error {
		return fmt.Errorf("%T: %s %v: %w", cmd, what, found, ErrInvalidCommand)
	}
	switch c := cmd.(type) {
	case *CreatePartition:
		switch {
		case c.Name == "" || len(c.Name) > maxName:
			return bad("topic name", c.Name)
		case c.Key.Partition < 0:
			return bad("partition", c.Key.Partition)
		case c.EpochBase < 0:
			return bad("epoch base", c.EpochBase)
		}
		return checkConfig(c.Config)
	case *SetConfig:
		return checkConfig(c.Config)
	case *DeleteRecords:
		if c.Offset < -1 {
			return fmt.Errorf("delete records: offset %d: %w", c.Offset, ErrOffsetOutOfRange)
		}
	case *AllocateProducerIDs:
		if c.Count < 1 || c.Count > MaxProducerIDs {
			return bad("count", c.Count)
		}
	case *SetProducerExpiry:
		if c.Milli < 1 {
			return bad("milliseconds", c.Milli)
		}
	case *TierSegment:
		if c.Row.Key == "" || len(c.Row.Key) > maxObjectKey || c.Row.Size < 0 {
			return bad("row", c.Row.Key)
		}
	case *CommitRun:
		return checkCommitRun(c)
	case *Collected:
		if len(c.Spared) > MaxGarbageNames || !ascending(len(c.Spared), func(i int) uint64 { return c.Spared[i] }) {
			return bad("spared commits", c.Spared)
		}
	case *DropSegments:
		if len(c.IDs) > MaxGarbageNames || !ascending(len(c.IDs), func(i int) uint64 { return c.IDs[i] }) {
			return bad("segments", c.IDs)
		}
	case *MoveLogStarts:
		if len(c.Starts) > MaxMoves || !ascending(len(c.Starts), func(i int) uint64 { return uint64(c.Starts[i].Ref) }) {
			return bad("partitions out of order, or more than the limit:", len(c.Starts))
		}
	case *MarkCleaned:
		if len(c.Partitions) > MaxMoves || !ascending(len(c.Partitions), func(i int) uint64 { return uint64(c.Partitions[i].Ref) }) {
			return bad("partitions out of order, or more than the limit:", len(c.Partitions))
		}
	case *CoordinatorWrite:
		return checkCoordinatorWrite(c)
	case *ShareWrite:
		return checkShareWrite(c)
	case moveCommand:
		return checkMove(c)
	case *BeginTransaction:
		if c.ProducerID < 0 || c.Epoch < 0 || c.Number == 0 {
			return bad("producer, epoch, number", []int64{c.ProducerID, int64(c.Epoch), int64(c.Number)})
		}
	case *EndTransaction:
		if c.ProducerID < 0 || c.Epoch < 0 {
			return bad("producer, epoch", []int64{c.ProducerID, int64(c.Epoch)})
		}
	}
	return nil
}

func checkCommitRun(c *CommitRun) error {
	if c.Run.Key == "" && (c.Run.Pages > 0 || len(c.Garbage) == 0) || len(c.Run.Key) > maxObjectKey || len(c.Fence.Key) > maxObjectKey {
		return fmt.Errorf("%T: run %v: %w", c, c.Run.Key, ErrInvalidCommand)
	}
	return checkNames(c.Garbage)
}
