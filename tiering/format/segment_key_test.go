package format

import (
	"errors"
	"math/rand"
	"testing"
)

func TestASegmentUnderAnothersKeyIsCorrupt(t *testing.T) {
	obj, _ := build(t, makeContent(rand.New(rand.NewSource(1)), 1, 1, 10))

	for name, c := range map[string]struct {
		as   Name
		want error
	}{
		"its own key":   {Name{Shard: 3, Term: 7, Number: 100}, nil},
		"another shard": {Name{Shard: 4, Term: 7, Number: 100}, ErrCorrupt},
		"another term":  {Name{Shard: 3, Term: 8, Number: 100}, ErrCorrupt},
		"another index": {Name{Shard: 3, Term: 7, Number: 101}, ErrCorrupt},
	} {
		c.as.Kind = KindSegment
		if _, _, err := SegmentEndOf(ObjectKey("cluster-1", c.as.Key()), obj[len(obj)-FooterFixedLen:]); !errors.Is(err, c.want) {
			t.Errorf("%s: expected %v, found %v", name, c.want, err)
		}
	}
}
