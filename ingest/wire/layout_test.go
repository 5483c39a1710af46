package wire

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/wire/wiretest"
)

// A layout that missed a field, or had one too many, would end elsewhere than the encoding does.
func TestLayoutsAgreeWithTheEncoder(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, a := range everyAPI() {
		for version := range a.Max + 1 {
			empty := a.New()
			empty.SetVersion(version)
			l := layoutOf(empty)

			for range 20 {
				req := a.New()
				req.SetVersion(version)
				wiretest.Filler{
					Length: func(string) int { return rng.IntN(4) - 1 },
					Text:   func(string) string { return "abcde"[:rng.IntN(6)] },
					Number: func(string) int64 { return rng.Int64() },
					Tags:   func() int { return rng.IntN(3) },
				}.Fill(req)
				body := req.AppendTo(nil)

				m := measurer{shape: shape{b: body, flexible: req.IsFlexible()}}
				m.walk(l)
				if m.bad || len(m.b) > 0 {
					t.Fatalf("%s version %d: bad %v, with %d bytes left of %+v", a.Name, version, m.bad, len(m.b), req)
				}
				if _, err := l.measure(body[:max(len(body)-1, 0)], req.IsFlexible()); err == nil && len(body) > 0 {
					t.Fatalf("%s version %d: a truncated body is taken", a.Name, version)
				}
			}
		}
	}
}

func TestRequestsBeyondTheirPartOfTheMemory(t *testing.T) {
	charged := make(chan int64, 1)
	metadata := Handle(API{Key: 3, Name: "Metadata", Max: 13}, kmsg.NewPtrMetadataRequest, func(r *Request, _ *kmsg.MetadataRequest) {
		charged <- r.Charged()
		r.Finish(kmsg.NewPtrMetadataResponse())
	})
	s := start(t, func(o *Options) { o.RequestMemory = LeastRequestMemory }, metadata)
	naming := func(topics int) kmsg.Request {
		return &kmsg.MetadataRequest{Version: 9, Topics: make([]kmsg.MetadataRequestTopic, topics)}
	}
	refused := func(topics int, why string) {
		t.Helper()
		wiretest.Dial(t, s.addr).Send(naming(topics))
		wiretest.Eventually(t, "the log says: "+why, func() bool { return strings.Contains(s.logs.String(), why) })
		wiretest.Eventually(t, "the connection is closed", func() bool { return s.Stats().Connections == 0 })
	}

	refused(1_000_000, "split the request")

	bodies := s.requests.bodies.all
	held, _ := bodies.take(t.Context(), bodies.total-1<<20)
	refused(60_000, "which other requests hold")
	bodies.give(held)

	wiretest.Ask[*kmsg.MetadataResponse](wiretest.Dial(t, s.addr), naming(60_000))
	if n := <-charged; n < 60_000*defaultEntryBytes || n <= s.requests.decoded.all.total {
		t.Errorf("expected a charge for each topic, beyond the part for decoding, found %d bytes", n)
	}
	wiretest.Eventually(t, "all is given back", s.Idle)
}
