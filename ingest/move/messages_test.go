package move

import (
	"bytes"
	"testing"

	"thermocline/ingest/partition"
	"thermocline/metadata"
	"thermocline/tiering/format"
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
