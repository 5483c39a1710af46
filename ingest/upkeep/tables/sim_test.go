package tables

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"thermocline/metadata"
	"thermocline/tiering/format"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
	"thermocline/tiering/tieringtest"
	"thermocline/wal/batch"
)

var seeds = flag.Int("tables.seeds", 12, "how many histories TestSimulatedCommits tries")

// The simulator has brokers that all believe they maintain one table. Before any request to the store, one
// may be paused while the world goes on: the others work, the topic changes, hours pass. Requests fail
// before or after their effect. After every change of the store, the table must be what its offsets say.

// Planted bugs, each of which takes away something that the design rests on.
const (
	commitOverwrites = "a commit overwrites its version"
	restoreUnnoticed = "a restore is not noticed"
	abortsForgotten  = "aborted transactions are not told"
	gapsUnnoticed    = "the table forgets that compaction was ahead of it"
	cleanedTooFar    = "a tombstone counts before compaction has applied it"
	choiceIgnored    = "an older table erases without its owner's choice"
)

// life is the topic between two restores.
type life struct {
	*fakeLog
	committed map[place]string
	keys      map[place]byte
	// compacted are the committed records that the log has lost to compaction.
	compacted map[place]bool
}

func newLife() *life {
	return &life{newLog(2), map[place]string{}, map[place]byte{}, map[place]bool{}}
}

// later returns the places of the committed records with the key of one, from that one on.
func (l *life) later(at place) (same []place) {
	for offset := at.offset; offset < l.end(int(at.partition)); offset++ {
		other := place{at.partition, offset}
		if _, there := l.committed[other]; there && l.keys[other] == l.keys[at] {
			same = append(same, other)
		}
	}
	return same
}

// erased returns the tombstones behind which compaction has removed a record. It may be one itself.
func (l *life) erased(at place) []place {
	if !l.compacted[at] {
		return nil
	}
	return slices.DeleteFunc(l.later(at), func(other place) bool {
		return l.committed[other] != tombstone || other.offset >= l.cleaned[at.partition]
	})
}

// compact cleans a partition up to an offset. Tombstones go in the round after the one that has applied them.
func (l *life) compact(t *testing.T, p int, upTo int64) {
	for at, value := range l.committed {
		if int(at.partition) != p || at.offset >= upTo {
			continue
		}
		later := l.later(at)
		superseded := len(later) > 1 && later[1].offset < upTo
		if superseded || value == tombstone && at.offset < l.cleaned[p] {
			l.compacted[at] = true
		}
	}
	l.retain(t, p, func(offset int64) bool { return !l.compacted[place{int32(p), offset}] })
	l.cleaned[p] = upTo
}

// buggyLog tells the writer something else than the truth.
type buggyLog struct {
	*fakeLog
	bug string
}

func (l buggyLog) Look(ctx context.Context, t *metadata.Topic, from []int64) []*Bounds {
	all := l.fakeLog.Look(ctx, t, from)
	for _, b := range all {
		switch l.bug {
		case abortsForgotten:
			b.Aborted = func(_, _ int64) []format.AbortedTransaction { return nil }
		case cleanedTooFar:
			b.CleanedTo = b.End
		}
	}
	return all
}

type simulation struct {
	*memory.Store
	t      *testing.T
	rng    *rand.Rand
	bug    string
	now    time.Time
	topic  *metadata.Topic
	lives  []*life
	idle   []*broker
	calm   bool
	cache  map[string][]textRow
	broken error
	// seen has the rows that each table has had, by its UUID, and older those of version 0.2.0's table.
	seen  map[string]map[place]bool
	older bool
}

type broker struct {
	*writer
	progress
}

func (s *simulation) life() *life { return s.lives[len(s.lives)-1] }

func (s *simulation) newBroker() *broker {
	w := newWriter(s.t, s, buggyLog{s.life().fakeLog, s.bug}, &s.now)
	w.maxPassKeys, w.deadline = 4, func() time.Duration { return 3 * time.Hour }
	if w.sortBytes, w.fileBytes = 2000, 12_000; s.bug != restoreUnnoticed {
		w.restore = uint64(len(s.lives) - 1)
	}
	return &broker{writer: w}
}

func (s *simulation) produce() {
	l, p, abort := s.life(), s.rng.IntN(2), s.rng.IntN(5) == 0
	first, o := l.end(p), batch.BuilderOptions{}
	if abort {
		o.Producer, o.Transactional = &batch.Producer{ID: 7}, true
	}
	b := batch.NewBuilder(o)
	for i := range int64(1 + s.rng.IntN(6)) {
		at, key, value := place{int32(p), first + i}, byte(s.rng.IntN(8)), fmt.Sprint(s.rng.Uint32())
		if s.rng.IntN(6) == 0 {
			value = tombstone
			b.Add(s.rng.Int64N(1000), []byte{key}, nil)
		} else {
			b.Add(s.rng.Int64N(1000), []byte{key}, []byte(value))
		}
		if !abort {
			l.committed[at], l.keys[at] = value, key
		}
	}
	if l.add(p, b.Build()); abort {
		l.aborted[p] = append(l.aborted[p], format.AbortedTransaction{ProducerID: 7, FirstOffset: first, LastOffset: l.end(p)})
		l.add(p, tieringtest.Marker(7, 0, false))
	}
}

// restore begins a life without the newest half of the records, and with those that were deleted.
func (s *simulation) restore() {
	old, l := s.life(), newLife()
	l.committed, l.keys = maps.Clone(old.committed), maps.Clone(old.keys)
	for p, all := range old.batches {
		l.batches[p] = slices.Clone(all[:len(all)/2])
		if n := len(l.batches[p]); n > 0 && all[n].IsControl() {
			l.batches[p] = l.batches[p][:n-1]
		}
		l.cleaned[p] = min(old.cleaned[p], l.end(p))
		l.aborted[p] = slices.DeleteFunc(slices.Clone(old.aborted[p]), func(a format.AbortedTransaction) bool { return a.LastOffset >= l.end(p) })
	}
	maps.DeleteFunc(l.committed, func(at place, _ string) bool { return at.offset >= l.end(int(at.partition)) || old.compacted[at] })
	s.lives = append(s.lives, l)
	for i := range s.idle {
		s.idle[i] = s.newBroker()
	}
}

func (s *simulation) step() {
	l, p := s.life(), s.rng.IntN(2)
	switch n := s.rng.IntN(100); {
	case n < 34:
		s.produce()
	case n < 41:
		l.compact(s.t, p, l.cleaned[p]+s.rng.Int64N(l.end(p)-l.cleaned[p]+1))
	case n < 42:
		s.topic.Config[EraseSetting] = "true"
	case n < 45:
		l.start[p] += s.rng.Int64N((l.end(p)-l.start[p])/2 + 1)
	case n < 55:
		s.now = s.now.Add(time.Duration(s.rng.Int64N(int64(2 * time.Hour))))
	case n < 56:
		s.restore()
	case len(s.idle) > 0:
		b := s.idle[0]
		if s.idle = s.idle[1:]; n == 99 {
			_ = b.drop(s.t.Context(), b.Prefix(s.topic)) // Failures are part of the history.
		} else {
			_, _ = b.maintain(s.t.Context(), s.topic, &b.progress)
		}
		if s.rng.IntN(10) == 0 || b.restore != uint64(len(s.lives)-1) {
			b = s.newBroker()
		}
		s.idle = append(s.idle, b)
	}
}

// request lets the world go on, and then perhaps fails.
func (s *simulation) request(changes bool, do func() error) error {
	if s.calm {
		return do()
	}
	if s.rng.IntN(25) == 0 {
		for range 1 << s.rng.IntN(7) {
			s.step()
		}
	}
	fate := s.rng.IntN(60)
	if fate == 0 {
		return object.ErrUnavailable
	}
	err := do()
	if changes && s.broken == nil {
		_, s.broken = s.check()
	}
	if fate == 1 {
		return object.ErrUnavailable
	}
	return err
}

func (s *simulation) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	o.IfAbsent = o.IfAbsent && s.bug != commitOverwrites
	if strings.HasSuffix(key, ".json") {
		body, o = s.plant(body, o)
	}
	return s.request(strings.HasSuffix(key, ".json"), func() error { return s.Store.Put(ctx, key, body, o) })
}

// plant changes what a metadata file says of erasure.
func (s *simulation) plant(body object.Body, o object.PutOptions) (object.Body, object.PutOptions) {
	file, err := io.ReadAll(io.NewSectionReader(body, 0, body.Size()))
	must(s.t, err)
	switch s.bug {
	case gapsUnnoticed:
		file = bytes.ReplaceAll(file, []byte("missed"), []byte("unread"))
	case choiceIgnored:
		file = bytes.ReplaceAll(file, []byte(`\"cleaned\"`), []byte(`\"by_default\":true,\"cleaned\"`))
	}
	o.CRC32C = object.CRC32C(file)
	return bytes.NewReader(file), o
}

func (s *simulation) Delete(ctx context.Context, keys []string) (map[string]error, error) {
	return nil, s.request(true, func() error { _, err := s.Store.Delete(ctx, keys); return err })
}

func (s *simulation) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	return s.request(false, func() error { return s.Store.List(ctx, prefix, after, fn) })
}

// check compares the current snapshot with the topic, and wants all others readable.
func (s *simulation) check() (*Version, error) {
	ctx, b := s.t.Context(), Bucket{Store: s.Store, Cluster: "c"}
	v, err := b.Load(ctx, s.topic)
	if errors.Is(err, ErrNoTable) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var rows map[place]string
	for _, i := range []int{0, len(v.Snapshots) / 2, len(v.Snapshots) - 1} {
		if rows, err = rowsOf(ctx, b, b.Prefix(s.topic), &v.Snapshots[i], s.cache); err != nil {
			return nil, err
		}
	}
	l := s.lives[v.Restore]
	if s.bug == restoreUnnoticed && s.calm {
		l = s.life()
	}
	for at, value := range rows {
		if l.committed[at] != value || at.offset < v.Start[at.partition] || at.offset >= v.Next[at.partition] {
			return nil, fmt.Errorf("version %d with %+v has the row %v, which it should not", v.Version, v.offsets, at)
		}
	}

	if s.seen[v.UUID] == nil {
		s.seen[v.UUID] = map[place]bool{}
	}
	seen := s.seen[v.UUID]
	mayErase := !s.older || s.topic.Config[EraseSetting] == "true" || len(s.seen) > 1
	for at := range l.committed {
		_, there := rows[at]
		reached := at.offset >= l.start[at.partition] && at.offset < v.NextOffset(at.partition)
		excused := l.compacted[at] && !seen[at] || mayErase && len(l.erased(at)) > 0
		if !there && reached && !excused {
			return nil, fmt.Errorf("version %d with %+v lacks the record %v", v.Version, v.offsets, at)
		}
		seen[at] = seen[at] || there
	}
	return v, nil
}

// checkErased wants no row that compaction has removed behind a tombstone. The table cannot know of a tombstone
// that was gone before it got there, if the key has got another value since.
func (s *simulation) checkErased(v *Version) error {
	l := s.life()
	rows, err := rowsOf(s.t.Context(), Bucket{Store: s.Store}, Bucket{Cluster: "c"}.Prefix(s.topic), v.Current(), s.cache)
	for at := range rows {
		left := slices.DeleteFunc(l.later(at), func(other place) bool { return l.compacted[other] })
		deleted := len(left) == 0 || l.committed[left[0]] == tombstone
		for _, by := range l.erased(at) {
			if deleted || s.seen[v.UUID][by] {
				return fmt.Errorf("the table with %+v still has %v, which %v has erased", v.erasure, at, by)
			}
		}
	}
	return err
}

// finish lets one broker work in peace. Then the table must be complete, and the bucket hold nothing else.
func (s *simulation) finish() error {
	s.calm = true
	s.topic.Config[EraseSetting] = "true"
	b := s.newBroker()
	s.produce() // Its commit settles what others have uploaded for the same version.
	for p := range 2 {
		s.life().compact(s.t, p, s.life().end(p))
	}
	for range 5 {
		for rest := time.Duration(0); rest == 0; {
			var err error
			if rest, err = b.maintain(s.t.Context(), s.topic, &b.progress); err != nil {
				return err
			}
		}
		s.now = s.now.Add(2 * time.Hour)
	}
	v, err := s.check()
	if err != nil {
		return err
	}
	if l := s.life(); !slices.Equal(v.Start, l.start) || !slices.Equal(v.Next, []int64{l.end(0), l.end(1)}) || !b.lag.since().IsZero() {
		return fmt.Errorf("the table has come to rest with %+v", v.offsets)
	}
	if since := b.waitingSince(s.topic); !since.IsZero() || b.outdated > 0 {
		return fmt.Errorf("the table has come to rest with %+v and %d outdated bytes", v.erasure, b.outdated)
	}
	if err := s.checkErased(v); err != nil {
		return err
	}
	list, err := b.manifests(s.t.Context(), b.Prefix(s.topic), v.Current())
	files, _, _ := v.Totals()
	others := slices.DeleteFunc(slices.Clone(s.Keys()), func(key string) bool { return strings.HasSuffix(key, ".json") })
	if want := int(files) + len(list) + 2; err != nil || len(others) != want || len(s.Keys())-want > versionsKept {
		return fmt.Errorf("expected %d objects beside the metadata files, found %v: %w", want, s.Keys(), err)
	}
	if err := b.drop(s.t.Context(), b.Prefix(s.topic)); err != nil || len(s.Keys()) != 1 {
		return fmt.Errorf("a table that is switched off has left %v: %w", s.Keys(), err)
	}
	return nil
}

func simulate(t *testing.T, seed int, bug string) error {
	s := &simulation{
		Store: memory.New(memory.Options{}), t: t, rng: rand.New(rand.NewPCG(uint64(seed), 0)), bug: bug, now: time.Unix(1e9, 0),
		topic: newTopic(2, modeText), lives: []*life{newLife()}, cache: map[string][]textRow{}, seen: map[string]map[place]bool{}, older: seed%3 == 0,
	}
	if s.older {
		for range 10 {
			s.produce()
		}
		olderTable(t, newWriter(t, s.Store, s.life().fakeLog, &s.now), s.topic)
		_, s.broken = s.check()
	}
	s.idle = []*broker{s.newBroker(), s.newBroker()}
	for i := 0; i < 60 && s.broken == nil; i++ {
		s.step()
	}
	if s.broken != nil {
		return s.broken
	}
	return s.finish()
}

func TestSimulatedCommits(t *testing.T) {
	t.Parallel()
	for seed := range *seeds {
		if err := simulate(t, seed, ""); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}

func TestPlantedBugsAreFound(t *testing.T) {
	t.Parallel()
	// The search begins at a seed that finds the bug, and goes on if the histories have changed.
	for bug, first := range map[string]int{commitOverwrites: 145, restoreUnnoticed: 2, abortsForgotten: 0, gapsUnnoticed: 584, cleanedTooFar: 0, choiceIgnored: 3} {
		seed := first
		for seed < first+300 && simulate(t, seed, bug) == nil {
			seed++
		}
		if t.Logf("%s: seed %d", bug, seed); seed == first+300 {
			t.Errorf("not found: %s", bug)
		}
	}
}
