package delivery

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"thermocline/ingest/partition"
	"thermocline/metadata/settings"
)

var limits = Limits{LockMillis: 100, Deliveries: 5, Window: 2000}

func fresh() *Machine { return New(partition.Key{}, &partition.Share{Group: "g"}) }

// batchesOf returns n batches of size records each.
func batchesOf(n, size int64) (all []Batch) {
	for i := range n {
		all = append(all, Batch{First: i * size, Last: (i+1)*size - 1})
	}
	return all
}

// take acquires as a fetch does, and describes what it got.
func take(m *Machine, l Limits, want Want, log []Batch) (got []Acquired, text string) {
	from, ok := m.Next(l)
	if !ok {
		return nil, ""
	}
	got, _ = m.Acquire(0, l, want, from, slices.DeleteFunc(slices.Clone(log), func(b Batch) bool { return b.Last < from }))
	for _, a := range got {
		text += fmt.Sprintf("%d-%dx%d ", a.First, a.Last, a.Deliveries)
	}
	return got, text
}

// The expected values in the next three tests are those of Apache Kafka 4.3.1.
func TestAcquireModes(t *testing.T) {
	m, text := fresh(), ""
	for _, want := range []Want{{"a", 3, false}, {"a", 10, false}, {"a", 11, false}, {"a", 3, true}, {"a", 9, true}, {"a", 1, false}, {"a", 0, false}} {
		_, got := take(m, limits, want, batchesOf(8, 10))
		text += got
	}
	if want := "0-9x1 10-19x1 20-39x1 40-42x1 43-51x1 52-59x1 "; text != want {
		t.Errorf("expected %s, found %s", want, text)
	}
}

func TestWindowCountsFromTheStartOffset(t *testing.T) {
	m, l, log := fresh(), Limits{LockMillis: 100, Deliveries: 5, Window: 100}, batchesOf(10, 40)
	for _, step := range []struct {
		ack   Ack
		exact bool
		want  string
	}{
		{Ack{0, -1, Accept}, false, "0-119x1 "},
		{Ack{1, 119, Accept}, false, ""},
		{Ack{0, 0, Release}, false, "0-0x2 "},
		{Ack{0, 0, Accept}, true, "120-219x1 "},
	} {
		if _, err := m.Acknowledge(0, l, "a", []Ack{step.ack}); err != nil {
			t.Fatal(err)
		}
		if _, got := take(m, l, Want{"a", 500, step.exact}, log); got != step.want {
			t.Errorf("after %v: expected %q, found %q", step.ack, step.want, got)
		}
	}
}

func TestFailingRecordsAreSingledOut(t *testing.T) {
	m, text := fresh(), ""
	for range 14 {
		_, got := take(m, limits, Want{"a", 500, false}, batchesOf(1, 8))
		m.Leave(limits, "a")
		text += got
	}
	if want := "0-7x1 0-7x2 0-7x3 0-3x4 0-0x5 1-1x5 2-2x5 3-3x5 4-7x4 4-4x5 5-5x5 6-6x5 7-7x5 "; text != want {
		t.Errorf("expected %s, found %s", want, text)
	}
}

func TestRecordsAtALoweredLimitGetAnAttemptAlone(t *testing.T) {
	m, log := fresh(), batchesOf(1, 3)
	take(m, limits, Want{"a", 500, false}, log)
	m.Leave(limits, "a")
	take(m, limits, Want{"a", 500, false}, log)

	lowered := limits
	lowered.Deliveries = 2
	if counts := m.Leave(lowered, "a"); counts.Exhausted != 0 {
		t.Fatalf("%d records that failed together were given up", counts.Exhausted)
	}

	_, got := take(m, lowered, Want{"a", 500, false}, log)
	if counts := m.Leave(lowered, "a"); got != "0-0x3 " || counts.Exhausted != 1 {
		t.Errorf("expected the first record alone, and to be given up; found %q and %+v", got, counts)
	}
}

// A batch of a million records, answered in the worst pattern, needs no more spans than can be stored.
func TestSpansAreBounded(t *testing.T) {
	m := fresh()
	got, _ := take(m, limits, Want{"a", 1, false}, []Batch{{Last: 1_000_000}})
	var acks []Ack
	for offset := got[0].First; offset <= got[0].Last; offset++ {
		acks = append(acks, Ack{offset, offset, []Type{Release, Accept}[offset%2]})
	}
	if _, err := m.Acknowledge(0, limits, "a", acks); err != nil {
		t.Fatal(err)
	}
	take(m, limits, Want{"a", 1, false}, []Batch{{Last: 1_000_000}, {First: 1 << 40, Last: 1 << 41, Hidden: true}})
	if n := len(m.Store().Spans); n > partition.MaxShareSpans || m.Spans() < partition.MaxShareSpans-1 {
		t.Errorf("expected about %d spans and no more, found %d in memory and %d stored", partition.MaxShareSpans, m.Spans(), n)
	}
}

// The member has acquired the record again by the time its first fetch gives up.
func TestLateReturnLeavesANewerLock(t *testing.T) {
	m, want := fresh(), Want{"a", 1, false}
	first, _ := take(m, limits, want, batchesOf(1, 1))
	m.Expire(limits.LockMillis, limits)
	take(m, limits, want, batchesOf(1, 1))
	m.Return("a", first)
	if _, err := m.Acknowledge(0, limits, "a", []Ack{{0, 0, Accept}}); err != nil {
		t.Error(err)
	}
}

// model has a state for each offset.
type model struct {
	*testing.T
	rng     *rand.Rand
	limits  Limits
	log     []Batch
	records []state
	// absent marks the offsets that are in no batch, or in a hidden one.
	absent []bool
	now    int64
}

func newModel(t *testing.T, seed uint64) *model {
	rng := rand.New(rand.NewPCG(seed, 0))
	mo := &model{T: t, rng: rng, limits: Limits{LockMillis: 50, Deliveries: 2 + rng.IntN(5), Window: 5 + rng.IntN(40)}}
	for len(mo.absent) < 150 {
		mo.absent = append(mo.absent, slices.Repeat([]bool{true}, max(rng.IntN(12)-8, 0))...)
		b := Batch{First: int64(len(mo.absent)), Hidden: rng.IntN(6) == 0}
		b.Last = b.First + rng.Int64N(8)
		mo.log, mo.absent = append(mo.log, b), append(mo.absent, slices.Repeat([]bool{b.Hidden}, int(b.Last-b.First+1))...)
	}
	mo.records = make([]state, len(mo.absent))
	return mo
}

func (mo *model) release(where func(offset int, s state) bool) {
	for offset, s := range mo.records {
		if s.member != "" && where(offset, s) {
			if mo.records[offset] = (state{deliveries: s.deliveries}); int(s.deliveries) >= mo.limits.Deliveries {
				mo.records[offset] = finished
			}
		}
	}
}

func (mo *model) acquire(m *Machine, member string) {
	from, ok := m.Next(mo.limits)
	if first := slices.IndexFunc(mo.records, state.available); first >= 0 && from != int64(first) {
		mo.Fatalf("expected the first available offset %d, found %d", first, from)
	}
	log := slices.DeleteFunc(slices.Clone(mo.log), func(b Batch) bool { return b.Last < from })
	if !ok || len(log) == 0 {
		return
	}
	want, start := Want{member, 1 + mo.rng.IntN(12), mo.rng.IntN(2) == 0}, m.start
	got, skipped := m.Acquire(mo.now, mo.limits, want, from, log[:1+mo.rng.IntN(len(log))])
	if len(got) == 0 && !skipped {
		mo.Fatalf("nothing happened at the available offset %d", from)
	}
	for offset := range mo.records {
		if mo.absent[offset] && m.at(int64(offset)).state == finished {
			mo.records[offset] = finished
		}
	}
	if mo.rng.IntN(8) == 0 {
		m.Return(member, got)
		return
	}
	n := 0
	for _, a := range got {
		for offset := a.First; offset <= a.Last; offset++ {
			if s := mo.records[offset]; !s.available() || mo.absent[offset] || a.Deliveries != s.deliveries+1 {
				mo.Fatalf("offset %d in state %+v is acquired as %+v", offset, s, a)
			}
			mo.records[offset] = state{a.Deliveries, member, mo.now + mo.limits.LockMillis, int(a.Deliveries) >= mo.limits.Deliveries}
			if n++; want.Exact && (n > want.Records || a.Deliveries == 1 && offset >= max(start, m.start)+int64(mo.limits.Window)) {
				mo.Fatalf("%+v from start %d is more than %+v in a window of %d", got, m.start, want, mo.limits.Window)
			}
		}
	}
	for _, a := range got {
		if int(a.Deliveries) >= mo.limits.Deliveries && n > 1 {
			mo.Fatalf("a last attempt of %d comes with others: %+v", mo.limits.Deliveries, got)
		}
	}
}

func (mo *model) acknowledge(m *Machine, member string) {
	var acks []Ack
	valid := true
	for offset := 0; offset < len(mo.records); offset++ {
		mine := func() bool { return offset < len(mo.records) && mo.records[offset].member == member }
		if mine() && mo.rng.IntN(3) > 0 || mo.rng.IntN(400) == 0 {
			ack := Ack{int64(offset), int64(offset), Type(mo.rng.IntN(5))}
			valid = valid && (mine() || ack.First < m.start)
			for offset++; mine() && mo.rng.IntN(3) > 0; offset++ {
				ack.Last++
			}
			acks = append(acks, ack)
		}
	}
	_, err := m.Acknowledge(mo.now, mo.limits, member, acks)
	if refused := errors.Is(err, ErrNotAcquired) || errors.Is(err, ErrNeverAcquired); refused == valid {
		mo.Fatalf("%+v by %s: expected valid=%v, found %v", acks, member, valid, err)
	}
	for i := 0; i < len(acks) && valid; i++ {
		for offset := int(acks[i].First); offset <= int(acks[i].Last); offset++ {
			switch s := &mo.records[offset]; {
			case s.member != member:
			case acks[i].Type == Renew:
				s.deadline = mo.now + mo.limits.LockMillis
			case acks[i].Type == Release:
				mo.release(func(at int, _ state) bool { return at == offset })
			default:
				*s = finished
			}
		}
	}
}

func (mo *model) compare(m *Machine) {
	deadline := int64(-1)
	for offset, want := range mo.records {
		if got := m.at(int64(offset)).state; got != want {
			mo.Fatalf("offset %d: expected %+v, found %+v", offset, want, got)
		}
		if want.member != "" && (deadline < 0 || want.deadline < deadline) {
			deadline = want.deadline
		}
	}
	if at, ok := m.Deadline(); ok != (deadline >= 0) || ok && at != deadline {
		mo.Fatalf("expected the deadline %d, found %d", deadline, at)
	}
	before := span{last: m.start - 1, state: finished}
	for _, s := range m.spans {
		if s.first <= before.last || s.last < s.first || s.state == (state{}) || s.first == before.last+1 && s.state == before.state {
			mo.Fatalf("the spans from offset %d on are not the fewest in order: %+v", m.start, m.spans)
		}
		before = s
	}
}

// TestRandomCalls compares the machine's spans with a state for each offset, through changes of leader.
func TestRandomCalls(t *testing.T) {
	for seed := range uint64(300) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			mo, m := newModel(t, seed), fresh()
			for steps := 0; m.start < int64(len(mo.records)); steps++ {
				if steps > 10_000 {
					t.Fatalf("stuck at offset %d: %+v", m.start, m.spans)
				}
				mo.step(&m, string(rune('a'+mo.rng.IntN(3))))
				mo.compare(m)
			}
		})
	}
}

func (mo *model) step(machine **Machine, member string) {
	switch m, n := *machine, mo.rng.IntN(40); {
	case n < 17:
		mo.acquire(m, member)
	case n < 33:
		mo.acknowledge(m, member)
	case n < 37:
		mo.now += mo.rng.Int64N(40)
		m.Expire(mo.now, mo.limits)
		mo.release(func(_ int, s state) bool { return s.deadline <= mo.now })
	case n < 38:
		m.Leave(mo.limits, member)
		mo.release(func(_ int, s state) bool { return s.member == member })
	case n < 39:
		logStart := min(m.start+mo.rng.Int64N(6), int64(len(mo.records)))
		m.Trim(logStart)
		copy(mo.records, slices.Repeat([]state{finished}, int(logStart)))
	default:
		*machine = New(partition.Key{}, &m.Store().Share)
		for offset, s := range mo.records {
			if s.member != "" {
				mo.records[offset] = state{deliveries: s.deliveries - 1}
			}
		}
	}
}

func TestTheLargestWindowOfTheSettingsIsKept(t *testing.T) {
	most, _ := settings.OfBrokers.Lookup("group.share.max.partition.max.record.locks")
	l := Limits{LockMillis: 100, Deliveries: 5, Window: int(most.Max)}
	if _, got := take(fresh(), l, Want{"a", 1 << 30, true}, batchesOf(1, 1<<20)); got != fmt.Sprintf("0-%dx1 ", l.Window-1) {
		t.Errorf("expected %d records, found %s", l.Window, got)
	}
}
