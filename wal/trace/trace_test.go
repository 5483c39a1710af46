package trace

import (
	"io"
	"log/slog"
	"testing"
	"time"
)

func use(s *Span, topic string) {
	s.Set(slog.String("topic", topic), slog.Int("bytes", 1000*len(topic)))
	s.Step("first")
	s.Branch("beside", slog.Int("shard", len(topic)))
	s.Step("second")
	s.Fail(io.EOF)
	s.Fail(nil)
	s.End()
}

func TestWhatIsNotTracedAllocatesNothing(t *testing.T) {
	for _, tracer := range []*Tracer{nil, {Ratio: 0}} {
		if n := testing.AllocsPerRun(100, func() { use(tracer.Request("r", time.Time{}), t.Name()) }); n != 0 {
			t.Errorf("%+v: %v allocations", tracer, n)
		}
	}
}

func TestSpan(t *testing.T) {
	var got []Record
	tracer := &Tracer{Export: func(r Record) { got = append(got, r) }}
	s := tracer.Work("w")
	use(s, "a")
	use(s, "late") // as by a shard that answers after the request's time-out
	if len(got) != 1 || got[0].Err != io.EOF || len(got[0].Attrs) != 2 || len(got[0].Parts) != 3 {
		t.Fatalf("found %+v", got)
	}
	if p := got[0].Parts; p[0].Begin != got[0].Begin || p[1].Begin != p[0].End || p[2].Begin != p[0].End {
		t.Errorf("the parts do not join: %+v", p)
	}
	s = tracer.Work("long")
	for range 2 * maxParts {
		s.Step("again")
	}
	if s.End(); len(got[1].Parts) != maxParts {
		t.Errorf("expected %d parts, found %d", maxParts, len(got[1].Parts))
	}
}
