package txn

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// world has a coordinator, participants and clients, and the mail between them, which
// comes in any order, late, twice or never. Leaders change, writes fail.
type world struct {
	*rig
	rng     *rand.Rand
	mail    []letter
	seats   []*seat
	clients []*client
	telling []errand // that somebody may not have heard of
	// deposed is a coordinator that does not know yet that another one has its place.
	// What it writes is never acknowledged.
	deposed *Planted
	tries   []*try
	owner   map[producer]*client // who was told that he is this producer
	batches int
	well    bool // nothing is lost any more, and no client begins anything
	err     error
}

// newWorld seats the participants: shelves, or all that a cluster has.
func newWorld(t testing.TB, seed uint64, bugs Bugs, sit func(w *world)) *world {
	r := &rig{t: t, o: OptionsOf(nil), bugs: bugs, store: map[string][]byte{}, now: 1_800_000_000_000, ids: 100, hold: true}
	w := &world{rig: r, rng: rand.New(rand.NewPCG(seed, 1)), owner: map[producer]*client{}}
	ids := []string{"t", "u", "v"}
	for i, id := range ids {
		if w.rng.IntN(2) == 0 { // his epochs end soon
			p := producer{int64(1 + i), int16(ExhaustedEpoch - w.rng.IntN(8))}
			r.store[accountKey(id)] = accountValue(&account{id: id, producer: p, former: nobody, marker: nobody, began: -1, changed: r.now})
		}
	}
	r.start()
	sit(w)
	for _, id := range append(ids, "t") {
		c := &client{w: w, id: id, v2: w.rng.IntN(3) > 0, p: nobody}
		w.clients = append(w.clients, c)
		c.begin()
	}
	return w
}

func shelves(w *world) {
	for i := range 4 {
		w.seats = append(w.seats, &seat{participant: newShelf(), w: w, partition: partitionOf("a", int32(i))})
	}
	w.seats = append(w.seats, &seat{participant: newShelf(), w: w, group: "g"})
}

// letter is under way; a slow one for long.
type letter struct {
	open func()
	slow bool
}

// post sends a letter, which may be lost, late, or come twice.
func (w *world) post(fn func()) {
	n := 1
	if !w.well {
		n = []int{0, 1, 1, 1, 1, 1, 1, 1, 1, 2}[w.rng.IntN(10)]
	}
	for range n {
		w.mail = append(w.mail, letter{fn, w.rng.IntN(10) == 0})
	}
}

// handle asks the coordinator. Sometimes no new producer id is to be had.
func (w *world) handle(call Call, then func(*answer)) {
	w.ids++
	call.NewID = w.ids
	if !w.well && w.rng.IntN(10) == 0 {
		call.NewID = -1
	}
	call.Reply = func(resp kmsg.Response) { then(&answer{resp: resp}) }
	call.Joined = func(j Joined) { then(&answer{joined: j}) }
	c := w.c
	if w.deposed != nil && w.rng.IntN(20) == 0 {
		c = w.deposed
	}
	c.Handle(w.now, call)
}

// deliver opens a letter; which one is chance.
func (w *world) deliver() {
	if len(w.mail) == 0 {
		return
	}
	i, last := w.rng.IntN(len(w.mail)), len(w.mail)-1
	l := w.mail[i]
	if l.slow && !w.well && w.rng.IntN(50) > 0 {
		return
	}
	w.mail[i] = w.mail[last]
	w.mail = w.mail[:last]
	l.open()
}

// errand is an End with the coordinator that has it told, until that is unloaded.
type errand struct {
	End
	from *Planted
}

func (w *world) collect() {
	for _, e := range w.ends {
		w.telling = append(w.telling, errand{e, w.c})
	}
	w.ends = nil
}

// tellOne brings an End to one who takes part, and his word back.
func (w *world) tellOne() {
	if len(w.telling) == 0 {
		return
	}
	i := w.rng.IntN(len(w.telling))
	e, from := w.telling[i].End, w.telling[i].from
	if a := from.accounts.byID[e.TransactionalID]; a == nil || a.number != e.Number || !a.state.ending() {
		w.telling = append(w.telling[:i:i], w.telling[i+1:]...)
		return
	}
	n := w.rng.IntN(len(e.Partitions) + len(e.Groups))
	for _, s := range w.seats {
		var partitions []Partition
		var groups []string
		switch {
		case n < len(e.Partitions) && s.group == "" && s.partition == e.Partitions[n]:
			partitions = []Partition{s.partition}
		case n >= len(e.Partitions) && s.group == e.Groups[n-len(e.Partitions)]:
			groups = []string{s.group}
		default:
			continue
		}
		w.post(func() {
			s.end(e, func() {
				w.post(func() { from.Told(w.now, e.TransactionalID, e.Number, partitions, groups) })
			})
		})
	}
}

// tick lets time go by, and the Coordinator notice.
func (w *world) tick(ms int64) {
	w.now += ms
	if at, ok := w.c.Deadline(); ok && at <= w.now {
		w.c.Tick(w.now)
	}
}

// depose lets a coordinator go on beside the next one; the one before it notices.
func (w *world) depose(c *Planted) {
	if w.deposed != nil {
		w.deposed.Unload(kerr.NotCoordinator)
	}
	w.deposed = c
}

// step is one thing that happens.
func (w *world) step() {
	switch n := w.rng.IntN(1000); {
	case n < 500:
		w.deliver()
	case n < 600:
		w.seats[w.rng.IntN(len(w.seats))].step()
	case n < 800:
		w.settle(w.rng.IntN(len(w.queued) + 1))
	case n < 900:
		w.tellOne()
	case n < 950:
		w.clients[w.rng.IntN(len(w.clients))].send()
	case n < 994:
		w.tick(w.rng.Int64N(200))
	case n < 995:
		w.depose(nil)
	case n < 998:
		w.tick(w.rng.Int64N(80_000))
	default:
		// Another one leads. Of what this one had on its way, the first part was written.
		if w.rng.IntN(2) == 0 {
			w.settle(len(w.queued))
		}
		for _, lost := range w.queued[:w.rng.IntN(len(w.queued)+1)] {
			apply(w.store, lost)
		}
		w.collect()
		w.depose(w.c)
		w.queued, w.ends = nil, nil
		w.start()
	}
	w.gather()
	w.collect()
}

// rest lets everything come to an end: time-outs end what clients have left open.
func (w *world) rest() {
	w.well = true
	w.depose(nil)
	for range 20 {
		for range 2000 {
			w.deliver()
			w.tellOne()
			w.gather()
			w.settle(len(w.queued))
			for _, s := range w.seats {
				s.rest()
			}
			w.collect()
		}
		w.tick(10_000)
	}
}

// history runs a world, and says what is wrong with it.
func history(t testing.TB, seed uint64, bugs Bugs, sit func(*world)) error {
	w := newWorld(t, seed, bugs, sit)
	for range 4000 {
		w.step()
	}
	w.rest()
	if w.err != nil {
		return w.err
	}
	if len(w.mail) > 0 {
		return fmt.Errorf("%d letters were not delivered", len(w.mail))
	}
	return w.verify()
}

var seeds = flag.Uint64("seeds", 150, "random histories to run")

// TestRandomHistories: what clients were told is what is in the log, everywhere.
func TestRandomHistories(t *testing.T) {
	for seed := range *seeds {
		if err := history(t, seed, Bugs{}, shelves); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// TestTheWhole: the same with partitions and groups as they are.
func TestTheWhole(t *testing.T) {
	for seed := range *seeds {
		if err := history(t, seed, Bugs{}, cluster); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

// TestPlantedBugs: each rule that is broken on purpose is missed by somebody.
func TestPlantedBugs(t *testing.T) {
	for name, bugs := range map[string]Bugs{
		"answers do not wait for writes":                       {ReplyBeforeWritten: true},
		"participants are told before the decision is written": {EndBeforeWritten: true},
		"requests of former producers count":                   {NoFencing: true},
		"an EndTxn that comes again ends the next transaction": {EndTheNext: true},
		"a new leader does not know who joined later":          {ForgetAdditions: true},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(1000) {
				if err := history(t, seed, bugs, shelves); err != nil {
					t.Logf("seed %d: %v", seed, err)
					return
				}
			}
			t.Fatal("nobody noticed")
		})
	}
}
