package metadata

import (
	"bytes"
	"errors"
	"slices"
	"testing"
)

func TestRowOfMovedTopic(t *testing.T) {
	topic := (&Topic{Name: "t", Shards: []ShardID{1, 1, 2}}).Clone()
	plain := encodeTopic(topic)
	topic.Want(0, 5)
	topic.Want(2, 7)
	topic.Moved(0, 5, 1000)
	row := encodeTopic(topic)
	if plain[0] != 1 || row[0] != 2 || !bytes.HasSuffix(row, []byte{0, 1, 2, 7, 1, 0, 0xe8, 7, 1, 1}) {
		t.Errorf("before: % x\nafter: % x", plain, row)
	}
	back, err := decodeTopic(Row{Value: row})
	if err != nil || !bytes.Equal(encodeTopic(back), row) || back.EpochBase(0) != 1000 || back.EpochBase(1) != 0 {
		t.Errorf("read back: %+v, %v", back, err)
	}
	for n := range row {
		if _, err := decodeTopic(Row{Value: row[:n]}); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%d of %d bytes: %v", n, len(row), err)
		}
	}
	topic.Moved(1, 5, 1000)
	if got := topic.deletion().Shards; !slices.Equal(got, []ShardID{1, 2, 5, 7}) {
		t.Errorf("a deletion is to reach owners, lenders and targets, and names %v", got)
	}
}

// The replica of a plan that was given up may have become a voter: it keeps its log until the next one is done.
func TestNobodyIsDismissedDuringAChange(t *testing.T) {
	s := Shard{Replicas: []Replica{{ID: 1}}, Left: []Replica{{ID: 2}}, Replacing: &Replacement{Old: Replica{ID: 1}, New: Replica{ID: 3}}}
	during := s.Dismissed(2)
	if s.Replacing = nil; during || !s.Dismissed(2) {
		t.Errorf("dismissed during the change: %v; after it: %v", during, s.Dismissed(2))
	}
}
