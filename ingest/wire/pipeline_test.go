package wire

import (
	"encoding/binary"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/ingest/wire/wiretest"
)

// Responses leave whole and in order, whoever writes them: their finisher, the writer, or first the
// one and then the other, because the socket is full.
func TestPromptResponsesKeepTheirOrder(t *testing.T) {
	type pending struct {
		r   *Request
		req *kmsg.MetadataRequest
	}
	arrived := make(chan pending, 4)
	s := start(t, nil, Handle(API{Key: 3, Name: "Metadata", Max: 13}, kmsg.NewPtrMetadataRequest, func(r *Request, req *kmsg.MetadataRequest) {
		arrived <- pending{r, metadataOf(len(req.Topics))}
	}))
	w, format, rng := wiretest.Dial(t, s.addr), kmsg.NewRequestFormatter(), rand.New(rand.NewPCG(1, 2))
	for round := range 100 {
		var all []pending
		for i := range 1 + rng.IntN(cap(arrived)) {
			topics := 0
			if i == 0 && round%20 == 0 {
				topics = 48 // more than a socket takes
			}
			w.Write(format.AppendRequest(nil, metadataOf(topics), int32(round*10+i)))
			all = append(all, <-arrived)
		}
		for _, i := range rng.Perm(len(all)) {
			all[i].r.FinishPromptly(func() kmsg.Response { return metadataAnswer(all[i].req) })
		}
		for i, p := range all {
			frame, want := w.Frame(), metadataAnswer(p.req).AppendTo(nil)
			if got := binary.BigEndian.Uint32(frame); int(got) != round*10+i || string(frame[5:]) != string(want) {
				t.Fatalf("round %d: expected response %d of %d bytes, found %d of %d", round, i, len(want), got, len(frame)-5)
			}
		}
	}
}
