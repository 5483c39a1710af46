package compact

import (
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"thermocline/wal/batch"
)

// stretched compacts the three stretches of a random log in random order. It tells whether the log
// always said what was written, and whether nothing else is left of it in the end.
func stretched(t *testing.T, seed uint64, change func(*Round)) (right, clean bool) {
	const each = 20
	rng := rand.New(rand.NewPCG(seed, 0))
	log := make([]batch.Batch, 3*each) // by offset; nil where one has gone
	for i := range log {
		value := [][]byte{nil, {byte(i)}}[rng.IntN(2)]
		log[i] = batch.NewBuilder(batch.BuilderOptions{BaseOffset: int64(i)}).Add(1, []byte{byte(rng.IntN(15))}, value).Build()
	}
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	left := func(part []batch.Batch) []batch.Batch {
		return slices.DeleteFunc(slices.Clone(part), func(b batch.Batch) bool { return b == nil })
	}
	read := func() (state map[string]string, records int) {
		state = map[string]string{}
		for _, b := range left(log) {
			must(batch.Iterate(b, func(r batch.Record) bool {
				if state[string(r.Key)], records = string(r.Value), records+1; r.Value == nil {
					delete(state, string(r.Key))
				}
				return true
			}))
		}
		return state, records
	}
	written, _ := read()
	var marks [3]int64
	for range 150 {
		s := rng.Int64N(3)
		r := Round{Newest: NewMap(marks[s], 1<<20, nil), Now: func() int64 { return 5 }, Older: s > 0, End: (s + 1) * each}
		r.OlderCleanTo = slices.Min(append([]int64{math.MaxInt64}, marks[:s]...))
		for _, b := range left(log[marks[s]:min(marks[s]+rng.Int64N(2*each), 3*each)]) {
			_, err := r.Newest.Add(b)
			must(err)
		}
		change(&r)
		f := NewFilter(r)
		for _, b := range left(log[s*each:][:each]) {
			out, err := f.Batch(b)
			must(err)
			log[b.BaseOffset()] = out
		}
		marks[s] = r.Newest.End()
		if now, _ := read(); !maps.Equal(now, written) || log[(s+1)*each-1] == nil {
			return false, false
		}
	}
	_, records := read()
	return true, records == len(written)
}

func TestStretchesInAnyOrder(t *testing.T) {
	planted := map[string]func(*Round){
		"tombstones do not wait for older stretches": func(r *Round) { r.Older = false },
		"a stretch loses its last batch":             func(r *Round) { r.End = 0 },
	}
	for seed := range uint64(30) {
		if right, clean := stretched(t, seed, func(*Round) {}); !right || !clean {
			t.Errorf("seed %d: right %v, clean %v", seed, right, clean)
		}
		maps.DeleteFunc(planted, func(_ string, bug func(*Round)) bool { right, _ := stretched(t, seed, bug); return !right })
	}
	for name := range planted {
		t.Errorf("not found: %s", name)
	}
}
