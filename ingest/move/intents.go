package move

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"thermocline/ingest/partition"
	"thermocline/ingest/varint"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
)

// intentMax is more than the intent of the largest move takes, in bytes.
const intentMax = 128 << 10

// ErrDamagedIntent is that of an intent whose bytes are not as they were written.
var ErrDamagedIntent = errors.New("the record of a move is damaged")

// Attempt orders a shard's intents: by its leader's term, and by that one's count of them.
type Attempt struct{ Term, Count uint64 }

// Intents keeps the newest partition.Intent of each shard in the bucket. It has no state of its own.
type Intents struct {
	Store   object.Store
	Cluster string
}

func (s Intents) prefix(shard uint32) string {
	return fmt.Sprintf("%s%d/", format.FolderMoves.In(s.Cluster), shard)
}

// Write stores an intent in the place of those of earlier attempts. The bucket must have a snapshot
// in which these are over.
func (s Intents) Write(ctx context.Context, at Attempt, in *partition.Intent) error {
	key, body := fmt.Sprintf("%s%020d-%020d", s.prefix(in.From), at.Term, at.Count), encodeIntent(in)
	var earlier []string
	_ = s.Store.List(ctx, s.prefix(in.From), "", func(i object.Info) bool {
		if i.Key < key {
			earlier = append(earlier, i.Key)
		}
		return len(earlier) < 1000
	})
	if len(earlier) > 0 {
		_, _ = s.Store.Delete(ctx, earlier) // what stays goes with the next one
	}
	return s.Store.Put(ctx, key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)})
}

// Newest reads a shard's intent; nil if it has none.
func (s Intents) Newest(ctx context.Context, shard metadata.ShardID) (*partition.Intent, error) {
	var key string
	err := s.Store.List(ctx, s.prefix(uint32(shard)), "", func(i object.Info) bool { key = i.Key; return true })
	if key == "" || err != nil {
		return nil, err
	}
	body := make([]byte, intentMax)
	n, err := s.Store.GetRange(ctx, key, 0, body)
	if errors.Is(err, object.ErrNotFound) { // its move is over, and the next one begins
		return nil, nil
	}
	if err != nil && !errors.Is(err, object.ErrRange) { // an empty one is damaged
		return nil, err
	}
	in, err := decodeIntent(body[:n])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", key, err)
	}
	return in, nil
}

func encodeIntent(in *partition.Intent) []byte {
	b := appendNumbers([]byte{version}, uint64(in.From), uint64(in.To), in.Number, uint64(uint32(in.EpochStep)), uint64(len(in.Slots)))
	for _, slot := range in.Slots {
		b = appendNumbers(b, uint64(slot))
	}
	b = appendKeys(b, in.Keys)
	return binary.LittleEndian.AppendUint32(b, object.CRC32C(b))
}

func decodeIntent(b []byte) (*partition.Intent, error) {
	end := len(b) - crc32.Size
	if end < 0 || object.CRC32C(b[:end]) != binary.LittleEndian.Uint32(b[end:]) {
		return nil, ErrDamagedIntent
	}
	d, in := varint.Decode(b[:end]), &partition.Intent{}
	word := func() uint32 { return uint32(d.Number(math.MaxUint32)) }
	d.Require(d.Byte() == version)
	in.From, in.To, in.Number, in.EpochStep = word(), word(), d.Number(math.MaxUint64), int32(word())
	for range d.Count(1) {
		in.Slots = append(in.Slots, uint32(d.Number(partition.MaxCoordinatorSlots-1)))
	}
	in.Keys = decodeKeys(&d)
	return in, d.End(ErrDamagedIntent)
}
