package tables

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
	"thermocline/tiering/iceberg"
	"thermocline/tiering/object"
	"thermocline/tiering/object/memory"
)

// This simulator has tables that outlive their topic, in the modes append and upsert. Beside the faults of the
// other one, retention takes what the table has reached, tasks go to other brokers, the table is copied, and
// the cluster is restored to an earlier moment, in its own store or in the copy.

const (
	retentionRunsAhead = "retention does not wait for the table"
	endsTooHigh        = "a restore tells the table that it has kept all records"
	windowIgnored      = "snapshots go while a restore may need them"
	taskLosesAFile     = "a task's offsets count without one of its files"
	deletionsOutlive   = "the deletions before a restore count after it"
	copySweptEarly     = "the copy is swept by the present time"
)

const (
	simWindow = time.Hour
	simKeep   = 5 * time.Hour
)

// moment is what a checkpoint has.
type moment struct {
	at          time.Time
	start, ends []int64
	config      map[string]string
}

type outliving struct {
	*simulation
	upserts bool
	// depth counts the requests within which the world is going on.
	depth int
	// deleted has the offsets of DeleteRecords in each life.
	deleted [][]int64
	moments []moment

	copy        *memory.Store
	copied      *Backup
	copyMoments []moment
	site        int
}

// fenced is a broker's way to the store. A cluster that a restore has replaced deletes nothing.
type fenced struct {
	*outliving
	life int
}

func (f fenced) request(changes bool, do func() error) error {
	s := f.outliving
	if !s.calm && s.rng.IntN(40) == 0 {
		s.depth++
		for range 1 << s.rng.IntN(5) {
			s.step()
		}
		s.depth--
	}

	fate := s.rng.IntN(100)
	if fate == 0 && !s.calm {
		return object.ErrUnavailable
	}
	err := do()
	if changes && s.broken == nil {
		_, s.broken = s.check()
	}
	if fate == 1 && !s.calm {
		return object.ErrUnavailable
	}
	return err
}

func (f fenced) Put(ctx context.Context, key string, body object.Body, o object.PutOptions) error {
	return f.request(strings.HasSuffix(key, ".json"), func() error { return f.Store.Put(ctx, key, body, o) })
}

func (f fenced) List(ctx context.Context, prefix, after string, fn func(object.Info) bool) error {
	return f.request(false, func() error { return f.Store.List(ctx, prefix, after, fn) })
}

func (f fenced) Delete(ctx context.Context, keys []string) (map[string]error, error) {
	return nil, f.request(true, func() error {
		if f.life != len(f.lives)-1 {
			return object.ErrUnavailable
		}
		_, err := f.Store.Delete(ctx, keys)
		return err
	})
}

func (s *outliving) bucket() Bucket {
	return Bucket{Store: s.Store, Cluster: "c", URL: fmt.Sprint("s3://site", s.site)}
}

func (s *outliving) newWriter() *writer {
	w := newWriter(s.t, fenced{s, len(s.lives) - 1}, s.life().fakeLog, &s.now)
	w.URL, w.restore = s.bucket().URL, uint64(len(s.lives)-1)
	w.limits = limits{maxPassKeys: 4, maxNewKeys: 12, sortBytes: 2000, fileBytes: 64_000, largeBytes: 3200, spreadOffsets: 3, tasksInTurn: true}
	w.deadline = func() time.Duration { return 3 * time.Hour }
	if s.bug != windowIgnored {
		w.restoreWindow = simWindow
	}
	return w
}

func (s *outliving) newBroker() *broker {
	w, other := s.newWriter(), s.newWriter()
	w.delegate = func(ctx context.Context, _ metadata.ShardID, request []byte) ([]byte, error) {
		o, err := other.serve(ctx, func(metadata.TopicID) *metadata.Topic { return s.topic }, request)
		if s.bug == taskLosesAFile {
			o.Files = nil
		}
		if !s.calm && s.rng.IntN(10) == 0 {
			return nil, context.DeadlineExceeded
		}
		return respond(o, err), nil
	}
	return &broker{writer: w}
}

// configure replaces the topic, as a view does.
func (s *outliving) configure(config map[string]string) {
	next := *s.topic
	next.Config = config
	s.topic = &next
}

func (s *outliving) step() {
	s.now = s.now.Add(time.Second)
	l, p := s.life(), s.rng.IntN(2)

	switch n := s.rng.IntN(100); {
	case n < 36:
		s.produce()
	case n < 46:
		s.retain(p)
	case n < 49:
		before := s.rng.Int64N(l.end(p)/2 + 1)
		deleted := s.deleted[len(s.lives)-1]
		l.start[p], deleted[p] = max(l.start[p], before), max(deleted[p], before)
		s.configure(settings.Deletions{Restore: uint64(len(s.lives) - 1), Before: map[int32]int64{int32(p): before}}.AddTo(s.topic.Config))
	case n < 55 && s.depth == 0:
		s.now = s.now.Add(time.Duration(s.rng.Int64N(int64(time.Hour))))
	case n < 62:
		s.checkpoint()
	case n < 66:
		s.restoreWithin(s.moments, simWindow-10*time.Minute)
	case n < 68 && s.depth == 0 && len(s.copyMoments) > 0:
		s.promote()
	case len(s.idle) > 0:
		s.work()
	}
}

func (s *outliving) work() {
	b := s.idle[0]
	s.idle = s.idle[1:]
	_, _ = b.maintain(s.t.Context(), s.topic, &b.progress) // Failures are part of the history.

	if s.rng.IntN(10) == 0 || b.restore != uint64(len(s.lives)-1) {
		b = s.newBroker()
	}
	s.idle = append(s.idle, b)
}

func (s *outliving) retain(p int) {
	l := s.life()
	w := &writer{Bucket: s.bucket(), restore: uint64(len(s.lives) - 1)}

	next, _ := w.reached(s.t.Context(), s.topic)
	reached := next(int32(p))
	if s.bug == retentionRunsAhead {
		reached = l.end(p)
	}
	l.start[p] = max(l.start[p], reached-s.rng.Int64N(3))
}

// checkpoint notes a moment, and copies the table as `store copy` does.
func (s *outliving) checkpoint() {
	ctx, l, source := s.t.Context(), s.life(), s.bucket()
	if v, err := source.Load(ctx, s.topic); err != nil || int(v.Restore) != len(s.lives)-1 {
		return
	}
	m := moment{at: s.now, start: slices.Clone(l.start), ends: []int64{l.end(0), l.end(1)}, config: s.topic.Config}
	s.moments = append(s.moments, m)
	s.copyMoments = append(s.copyMoments, m)

	put := func(key string, body []byte, _ bool) error {
		return s.copy.Put(ctx, key, bytes.NewReader(body), object.PutOptions{CRC32C: object.CRC32C(body)})
	}
	copyObject := func(key string) error {
		body := make([]byte, 1<<16)
		n, err := s.GetRange(ctx, key, 0, body)
		return errors.Join(err, put(key, body[:n], false))
	}

	backup, err := source.Backup(ctx, source.Prefix(s.topic), 0)
	must(s.t, err)
	must(s.t, backup.Each(ctx, s.copied, func(o iceberg.Object) error { return copyObject(backup.Prefix() + o.Name) }))
	must(s.t, errors.Join(copyObject(backup.ListKey()), backup.Commit(put)))
	s.copied = backup

	s.copyMoments = slices.DeleteFunc(s.copyMoments, func(m moment) bool { return s.now.Sub(m.at) > simKeep/2 })
	since := s.copyMoments[0].at
	if s.bug == copySweptEarly {
		since = s.now
	}
	must(s.t, Bucket{Store: s.copy, Cluster: "c"}.SweepBackups(ctx, since.UnixMilli(), []string{backup.Prefix()}))
}

func (s *outliving) promote() {
	moments := s.copyMoments
	s.Store, s.copy, s.copied = s.copy, memory.New(memory.Options{}), nil
	s.site++
	s.restoreTo(moments[s.rng.IntN(len(moments))])
}

func (s *outliving) restoreWithin(moments []moment, age time.Duration) {
	recent := slices.DeleteFunc(slices.Clone(moments), func(m moment) bool { return s.now.Sub(m.at) > age })
	if len(recent) > 0 {
		s.restoreTo(recent[s.rng.IntN(len(recent))])
	}
}

func (s *outliving) restoreTo(m moment) {
	old, l := s.life(), newLife()
	l.committed, l.keys, l.start = maps.Clone(old.committed), maps.Clone(old.keys), slices.Clone(m.start)
	maps.DeleteFunc(l.committed, func(at place, _ string) bool { return at.offset >= m.ends[at.partition] })

	for p, all := range old.batches {
		for _, b := range all {
			if b.LastOffset() < m.ends[p] {
				l.batches[p] = append(l.batches[p], b)
			}
		}
		l.aborted[p] = slices.DeleteFunc(slices.Clone(old.aborted[p]), func(a format.AbortedTransaction) bool { return a.LastOffset >= m.ends[p] })
	}

	// The deletions of earlier lives are in the table for good.
	from := uint64(len(s.lives) - 1)
	deleted := slices.Clone(s.inherited())
	if d := settings.DeletionsOf(m.config); d.Restore == from {
		deleted = []int64{max(deleted[0], d.Before[0]), max(deleted[1], d.Before[1])}
	}

	config := m.config
	if s.bug == deletionsOutlive {
		config = settings.Deletions{Restore: from + 1, Before: settings.DeletionsOf(s.topic.Config).Before}.AddTo(config)
	}
	s.configure(config)

	restored := Restored{From: from, To: m.at.UnixMilli(), At: m.at.UnixMilli(), Ends: m.ends, Deletions: settings.DeletionsOf(m.config)}
	if s.bug == endsTooHigh {
		restored = Restored{From: from, Ends: []int64{old.end(0), old.end(1)}}
	}
	must(s.t, s.bucket().NoteRestore(s.t.Context(), s.topic, from+1, restored))

	s.lives, s.deleted = append(s.lives, l), append(s.deleted, append(deleted, deleted...))
	s.moments, s.copyMoments = nil, nil
	for i := range s.idle {
		s.idle[i] = s.newBroker()
	}
}

// inherited are the deletions with which the present life has begun. They follow its own in its entry.
func (s *outliving) inherited() []int64 { return s.deleted[len(s.lives)-1][2:] }

// check compares the current snapshot with the topic's whole history, and wants the oldest one readable.
func (s *outliving) check() (*Version, error) {
	ctx, b := s.t.Context(), s.bucket()
	v, err := b.Load(ctx, s.topic)
	if errors.Is(err, ErrNoTable) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}

	if _, err := rowsOf(ctx, b, b.Prefix(s.topic), &v.Snapshots[0], s.cache); err != nil {
		return nil, err
	}
	rows, err := rowsOf(ctx, b, b.Prefix(s.topic), v.Current(), s.cache)
	if _, counted, _ := v.Totals(); err != nil || counted != int64(len(rows)) {
		return nil, fmt.Errorf("version %d counts %d rows, and has %d: %w", v.Version, counted, len(rows), err)
	}

	l, deleted := s.lives[v.Restore], s.deleted[v.Restore]
	for at, value := range rows {
		if l.committed[at] != value || at.offset < v.Start[at.partition] || at.offset >= v.Next[at.partition] {
			return nil, fmt.Errorf("version %d with %+v has the row %v, which it should not", v.Version, v.offsets, at)
		}
	}

	for at, value := range l.committed {
		next := v.NextOffset(at.partition)
		if at.offset >= next || at.offset < deleted[at.partition] {
			continue
		}

		later := l.later(at)
		replaced := value == tombstone || len(later) > 1 && later[1].offset < next
		if _, there := rows[at]; there != (!s.upserts || !replaced) {
			return nil, fmt.Errorf("version %d with %+v has the record %v: %v", v.Version, v.offsets, at, there)
		}
	}
	return v, nil
}

// finish lets one broker work in peace. Then the table must be complete, and no file have a deleted value.
func (s *outliving) finish() error {
	s.calm = true
	s.produce()
	b := s.newBroker()
	for range 5 {
		for rest := time.Duration(0); rest == 0 && s.broken == nil; {
			var err error
			if rest, err = b.maintain(s.t.Context(), s.topic, &b.progress); err != nil {
				return err
			}
		}
		s.now = s.now.Add(2 * time.Hour)
	}

	v, err := s.check()
	if err = errors.Join(err, s.broken); err != nil {
		return err
	}
	l, deleted := s.life(), s.deleted[len(s.lives)-1]
	if !slices.Equal(v.Next, []int64{l.end(0), l.end(1)}) || !b.waitingSince(s.topic).IsZero() || v.Location != Location(s.bucket(), s.topic) {
		return fmt.Errorf("the table has come to rest with %+v and %+v in %s", v.offsets, v.erasure, v.Location)
	}

	for _, key := range s.Keys() {
		if !strings.HasSuffix(key, ".parquet") || strings.HasSuffix(key, "-deletes.parquet") {
			continue
		}
		content := make([]byte, 1<<16)
		n, err := s.GetRange(s.t.Context(), key, 0, content)
		must(s.t, err)
		rows, err := parquet.Read[textRow](bytes.NewReader(content[:n]), int64(n))
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}

		for _, r := range rows {
			at := place{r.Partition, r.Offset}
			erased := slices.ContainsFunc(l.later(at), func(other place) bool { return l.committed[other] == tombstone })
			if at.offset < deleted[at.partition] || s.upserts && erased {
				return fmt.Errorf("%s still has %v", key, at)
			}
		}
	}
	return nil
}

func simulateOutliving(t *testing.T, seed int, bug string) error {
	s := &outliving{
		simulation: &simulation{
			Store: memory.New(memory.Options{}), t: t, rng: rand.New(rand.NewPCG(uint64(seed), 1)), bug: bug, now: time.Unix(1e9, 0),
			topic: newTopic(2, modeText), lives: []*life{newLife()}, cache: map[string][]textRow{},
		},
		upserts: seed%3 > 0,
		deleted: [][]int64{make([]int64, 4)},
		copy:    memory.New(memory.Options{}),
	}

	s.topic.Shards[1] = 1
	s.topic.Config[settings.TableRetention] = "-1"
	s.topic.Config[settings.TableSnapshots] = "60000"
	if s.upserts {
		s.topic.Config[settings.TableMode] = settings.ModeUpsert
	}

	s.idle = []*broker{s.newBroker(), s.newBroker()}
	for i := 0; i < 70 && s.broken == nil; i++ {
		s.step()
	}
	if s.broken != nil {
		return s.broken
	}
	return s.finish()
}

func TestSimulatedTablesThatOutliveTheirTopic(t *testing.T) {
	t.Parallel()
	for seed := range *seeds {
		if err := simulateOutliving(t, seed, ""); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

func TestPlantedBugsOfOutlivingTablesAreFound(t *testing.T) {
	t.Parallel()
	// The search begins at a seed that finds the bug, and goes on if the histories have changed.
	for bug, first := range map[string]int{retentionRunsAhead: 0, endsTooHigh: 2, windowIgnored: 49, taskLosesAFile: 0, deletionsOutlive: 6, copySweptEarly: 2} {
		seed := first
		for seed < first+100 && simulateOutliving(t, seed, bug) == nil {
			seed++
		}
		if t.Logf("%s: seed %d", bug, seed); seed == first+100 {
			t.Errorf("not found: %s", bug)
		}
	}
}
