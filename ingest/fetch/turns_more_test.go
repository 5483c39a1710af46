package fetch

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"thermocline/index"
	"thermocline/ingest/wire/wiretest"
)

// A read gives up on a late store after two seconds, and no other is under way until the next try.
func TestAFetchAwaitsTheStoreBetweenTwoTries(t *testing.T) {
	work := background{req: &request{}, read: &coldRead{stalledUntil: time.Unix(1, 0)}}
	if ahead := work.afterRead(); !ahead.awaitsStore() {
		t.Errorf("the fetch would respond without records: %+v", ahead)
	}
}

// The tools that probe have deadlines of their own, and know what an empty response means.
func TestAProbeKeepsToItsWait(t *testing.T) {
	for _, minBytes := range []int{0, 1} {
		req := request{probe: true, minBytes: minBytes}
		if req.deadline = req.began.Add(longWait); req.patience() > longWait {
			t.Errorf("min_bytes %d: it waits for %v, expected %v at the most", minBytes, req.patience(), longWait)
		}
	}
}

func TestAnotherUnknownTagMakesNoProbe(t *testing.T) {
	req := kmsg.NewPtrFetchRequest()
	if req.UnknownTags.Set(probeTag+1, []byte{1}); isProbe(req) {
		t.Error("a request without the mark counts as a probe")
	}
	if MarkProbe(req); !isProbe(req) {
		t.Error("the other tag hides the mark")
	}
}

func TestAPollReadsNoMoreForManyColdPartitionsThanForOne(t *testing.T) {
	const partitions, wanted, polls = 32, 10, 10
	s, all := startColdShares(t, partitions, polls*wanted)

	var most atomic.Int64
	s.Cold.Lost = func(index.Partition) error {
		most.Store(max(most.Load(), s.fetch.coldReads.memory.held()))
		return nil
	}

	w := s.worker("a")
	for range polls {
		req := w.request(wanted, forEver)
		req.Topics[0].Partitions = all
		wiretest.Ask[*kmsg.ShareFetchResponse](w.Client, req)
	}

	// The response before may still have its memory.
	if limit := int64(2 * shareColdFactor * minColdBytes); most.Load() == 0 || most.Load() > limit {
		t.Errorf("expected reads of up to %d bytes, found %d", limit, most.Load())
	}
}
