package replay

import (
	"testing"
	"testing/synctest"

	"thermocline/index"
)

// A consumer's first response has 1 MiB. A merge keeps the order itself, so small reads would only cost it time.
func TestARefillIsNotCutToTheSizeOfAResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLiving(t)
		for p := range int32(2) {
			l.write(p, make([]byte, readBytes*3/4), 10)
		}
		l.upload(true)
		l.snapshot()

		run := l.several(Options{From: Always, To: Forever}, "events")
		defer run[0].reader.Close()
		topics, err := run.begin(t.Context())
		l.must(err)

		m := &merge{spool: newSpool(mergeBytes, 2), fetcher: index.NewFetcher(run[0].reader)}
		defer m.fetcher.Close()
		for _, p := range topics[0] {
			m.noteIfLow(&input{reading: p})
		}
		l.must(m.refill(t.Context()))
		l.must(m.spool.close())

		if len(m.low) > 0 {
			t.Errorf("expected one refill to read both partitions, found %d left", len(m.low))
		}
	})
}
