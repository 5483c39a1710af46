package move

import (
	"bytes"
	"encoding/hex"
	"errors"
	"reflect"
	"testing"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/wal/transport"
)

func FuzzQuestion(f *testing.F) {
	notice := &Notice{[]metadata.Relocated{{Topic: metadata.TopicID{1}, Partition: 2, From: 3, To: 4, FromBase: 5, ToBase: 1005}}, &format.Manifest{Shard: 3}}
	for _, q := range []Question{
		{Kind: Offer, Transfer: partition.Transfer{Shard: 3, Number: 9}, At: 1, Size: 7, Piece: []byte("piece")},
		{Kind: Given, Notice: notice},
	} {
		message := q.encode(4)
		if to, back, err := decodeQuestion(message); err != nil || !bytes.Equal(back.encode(to), message) {
			f.Errorf("%+v is read as %+v, %v", q, back, err)
		}
		for n := range len(message) + 1 {
			f.Add(message[:n])
		}
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		if to, q, err := decodeQuestion(message); err == nil {
			if _, _, err := decodeQuestion(q.encode(to)); err != nil {
				t.Error(err)
			}
		}
	})
}

// A decision that cannot be told would leave its partitions without a broker that serves them.
func TestLargestNoticeCanBeSent(t *testing.T) {
	n := &Notice{make([]metadata.Relocated, partition.MaxMoves), &format.Manifest{Shard: 3, TieredIndex: 9}}
	n.Manifest.Fence.Blocks = make([]format.FenceKey, transport.MaxTalk/12)
	message := (&Question{Kind: Given, Notice: n}).encode(4)
	_, q, err := decodeQuestion(message)
	if err != nil || len(message) > transport.MaxTalk || len(q.Notice.Partitions) != partition.MaxMoves || q.Notice.Manifest.TieredIndex != 0 {
		t.Errorf("a notice of %d bytes: %v", len(message), err)
	}
}

func TestIntentBytes(t *testing.T) {
	in := &partition.Intent{From: 1, Number: 3, Freeze: partition.Freeze{To: 2, EpochStep: -1, Slots: []uint32{5}, Keys: []partition.Key{{Topic: metadata.TopicID{9}, Partition: 7}}}}
	b := encodeIntent(in)
	const golden = "01010203ffffffff0f0105010900000000000000000000000000000007"
	if back, err := decodeIntent(b); err != nil || !reflect.DeepEqual(back, in) || hex.EncodeToString(b[:len(b)-4]) != golden {
		t.Errorf("%x is read as %+v, %v", b, back, err)
	}
	for i := range b {
		flipped := bytes.Clone(b)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{flipped, b[:i]} {
			if _, err := decodeIntent(damaged); !errors.Is(err, ErrDamagedIntent) {
				t.Errorf("%x: %v", damaged, err)
			}
		}
	}
}
