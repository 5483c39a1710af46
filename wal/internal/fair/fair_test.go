package fair

import (
	"math/rand/v2"
	"testing"
)

const large = 1 << 20

func TestEachFlowKeepsItsOrder(t *testing.T) {
	type numbered struct{ flow, number, bytes int }

	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var q Queue[numbered]
		var pushed, popped [5]int
		bytes := 0
		ofFlow := map[int]int{}

		for step := 0; step < 2000 || q.Len() > 0; step++ {
			if step < 2000 && (q.Len() == 0 || random.IntN(100) < 52) {
				flow := random.IntN(len(pushed))
				size := random.IntN(1 << random.IntN(21))
				q.Push(uint64(flow), size, numbered{flow, pushed[flow], size})
				pushed[flow]++
				bytes += size
				ofFlow[flow] += size
				continue
			}

			it, size := q.Pop()
			if it.number != popped[it.flow] || size != it.bytes {
				t.Fatalf("seed %d: expected item %d of its flow, found %+v of %d bytes", seed, popped[it.flow], it, size)
			}
			popped[it.flow]++
			bytes -= size
			ofFlow[it.flow] -= size
			if q.Bytes() != bytes || q.FlowBytes(uint64(it.flow)) != ofFlow[it.flow] || q.Has(uint64(it.flow)) != (popped[it.flow] < pushed[it.flow]) {
				t.Fatalf("seed %d: the queue's counts are wrong after step %d", seed, step)
			}
		}
		if popped != pushed || len(q.flows) > 0 {
			t.Fatalf("seed %d: pushed %v, popped %v, flows left %v", seed, pushed, popped, q.flows)
		}
	}
}

func TestAQuietFlowPassesTheBacklog(t *testing.T) {
	const busy, rounds, quiet = 6, 30, 99
	var q Queue[int]
	for range rounds {
		for flow := range busy {
			q.Push(uint64(flow), large, flow)
		}
	}

	for q.Len() > busy {
		q.Push(quiet, 200, quiet)
		if flow, _ := q.Pop(); flow != quiet {
			t.Fatalf("with %d items waiting: expected the quiet flow's, found one of flow %d", q.Len(), flow)
		}
		q.Pop()
	}
}

func TestBusyFlowsShareTheBytes(t *testing.T) {
	var q Queue[int]
	for flow, size := range []int{large, large / 16} {
		for range 32 * large / size {
			q.Push(uint64(flow), size, flow)
		}
	}

	var sent [2]int
	for q.Len() > 0 {
		flow, size := q.Pop()
		sent[flow] += size
		if distance := sent[0] - sent[1]; distance > large || distance < -large {
			t.Fatalf("expected the flows to be one item apart at most, found %v", sent)
		}
	}
}

// Each of the small flows has one item at a time, as a client has that waits for every response.
func TestSmallItemsStarveNoLargeOne(t *testing.T) {
	const flows, small = 50, 1 << 10
	var q Queue[int]
	q.Push(flows, large, flows)
	for flow := range flows {
		q.Push(uint64(flow), small, flow)
	}

	for sent := 0; sent <= (flows+1)*large; sent += small {
		flow, _ := q.Pop()
		if flow == flows {
			return
		}
		q.Push(uint64(flow), small, flow)
	}
	t.Error("the large item waits though every other flow has sent as many bytes")
}
