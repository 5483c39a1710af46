package format

import "cmp"

// Row types: what shard state keeps of the store, and what tiering commits
// propose. Everything here is plain data with an encoding in encode.go.

// SegmentID numbers a shard's segments in commit order, from 1. Apply assigns
// it; it is never reused.
//
// A merged segment's id is the place of one of the segments whose data it holds, and
// above that a number from 1 to MergedMax: so ids stay unique when runs are merged, and
// tell between which segments data lies.
type SegmentID uint32

const (
	placeBits = 28
	// MergedMax is how many merged segments may share a place.
	MergedMax = 1<<(32-placeBits) - 1
	// PlacesMax bounds the ids that apply assigns and merging can deal with: 16 PiB of
	// a shard's segments.
	PlacesMax SegmentID = 1<<placeBits - 1
)

// Place is where a segment stands in the order of the shard's.
func (id SegmentID) Place() SegmentID { return id & PlacesMax }

// Merged is the id of the nth merged segment at a place.
func (id SegmentID) Merged(n int) SegmentID { return id.Place() | SegmentID(n)<<placeBits }

// Compare orders ids by place.
func (id SegmentID) Compare(o SegmentID) int {
	return cmp.Or(cmp.Compare(id.Place(), o.Place()), cmp.Compare(id, o))
}

// FirstIndex is the first Raft index that a shard's first segment holds: every
// replica starts behind entry 1.
const FirstIndex = 2

// PartitionRef is a partition's number inside its shard, assigned by apply and
// never reused there.
type PartitionRef uint32

// SegmentRow is one segment object: the sealed range of a shard's log that it
// holds, and what a reader needs to open and verify it.
type SegmentRow struct {
	ID  SegmentID
	Key string // object key below the cluster's prefix
	// FirstIndex and LastIndex bound the Raft indexes inside, both inclusive.
	FirstIndex, LastIndex uint64
	Size                  int64
	CRC32C                uint32
	// FooterLen is the length of the trailing part that holds the directory and
	// the footer: one ranged GET of the last FooterLen bytes opens the segment.
	FooterLen    uint32
	MaxTimestamp int64
	Batches      uint32
	Records      uint64
}

// RunRow is one directory run: checksummed pages, sorted by (partition,
// offset), over the segments First..Last.
type RunRow struct {
	ID          uint32
	Level       uint8
	Key         string
	First, Last SegmentID
	Pages       uint32
	Size        int64
	CRC32C      uint32
	// Bytes is the data that its entries name, Scattered what of it belongs to
	// partitions that lie in several pieces here, of less than GatheredBytes in the
	// mean. Both are 0 in runs written before they were known.
	Bytes, Scattered int64
}

// FenceRow is the shard's fence object: one 32-byte fence per (partition, run
// page), in blocks whose first keys the row keeps.
type FenceRow struct {
	Key    string
	Size   int64
	CRC32C uint32
	Blocks []FenceKey
}

// FenceKey is the first (partition, offset) of a fence block.
type FenceKey struct {
	Partition PartitionRef
	Offset    int64
}

// Manifest is one shard's view of the store. It is immutable: apply replaces
// it whole. Segments holds every row that a run or a reader still needs, by
// ID ascending; those with ID > Runs' last are level 0.
type Manifest struct {
	Shard    uint32
	Segments []SegmentRow
	Runs     []RunRow
	Fence    FenceRow
	// TieredIndex is the last Raft index that is in the store.
	TieredIndex uint64
}

// Loan is a stretch of a partition's log that lies in the objects of a shard that the partition
// has left. It begins where the loan before it ends.
type Loan struct {
	Shard uint32
	// Ref is the number that the partition had there.
	Ref PartitionRef
	// End is the first offset behind the stretch.
	End int64
	// TieredIndex is that of the shard's first manifest that has all of it.
	TieredIndex uint64
}
