package survey

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"thermocline/cmd/console/lag"
	"thermocline/metadata"
	"thermocline/wal/vfs"
)

const (
	// pausePerOffset is some hundred times what measuring one takes: beyond 25,000 of them,
	// measurements get rarer.
	pausePerOffset = 200 * time.Microsecond
	// lagFile is in the data directory, and written every saveEvery and at a stop.
	lagFile   = "lag-history"
	saveEvery = 5 * time.Minute
)

// Lag is how far a group is behind in a topic, in the partitions for which it has
// committed an offset, or has a start offset.
type Lag struct {
	Group   string `json:"group"`
	Records int64  `json:"records"`
	// Worst is the group's offset in the partition where it is behind most.
	Worst Place `json:"worst"`
	// Measured is when, in milliseconds since 1970.
	Measured int64 `json:"measured_ms"`
	// Seconds is the age of the next record in the partition where that is oldest, as far as Lags knows it.
	// It may be too low, and is 0 in the first seconds after nobody has asked.
	Seconds float64 `json:"seconds,omitempty"`
	// Unknown is set if a partition has no leader, or its skipped offsets cannot be read. Only the names count then.
	Unknown bool `json:"unknown,omitempty"`

	most int64 // there
}

func unknownLag(key lag.Key) Lag {
	return Lag{Group: key.Group, Worst: Place{Topic: key.Topic}, Unknown: true}
}

// lagKeeper has what was measured. Every replica of a coordinator slot measures its groups,
// from its own copy: so the history has as many copies as the offsets, and no coordinator
// is asked anything.
type lagKeeper struct {
	mu      sync.Mutex
	newest  map[uint32]slotLags
	history lag.History
	// began is when the newest measurement did, and due when the next one should.
	began, due time.Time
	// detailsWanted is when an exporter or the console has last asked.
	detailsWanted time.Time
}

func (k *lagKeeper) wantDetails() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.detailsWanted = time.Now()
}

// wantsDetails allows for an exporter that has missed some collections.
func (k *lagKeeper) wantsDetails() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return time.Since(k.detailsWanted) < 6*collectEvery
}

func (k *lagKeeper) load(dir string, log *slog.Logger) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.history = (lag.History{}); dir == "" {
		return
	}
	var h lag.History
	file, err := os.ReadFile(filepath.Join(dir, lagFile))
	if err == nil {
		h, err = lag.Decode(file)
	}
	if err == nil {
		k.history = h
	} else if !errors.Is(err, fs.ErrNotExist) {
		log.Warn("reading the consumer lag history failed: it starts empty", "error", err)
	}
}

func (k *lagKeeper) save(dir string, log *slog.Logger) {
	k.mu.Lock()
	file, err := k.history.Encode()
	needed := dir != "" && len(k.history) > 0
	k.mu.Unlock()
	if err == nil && needed {
		err = vfs.Replace(vfs.OS(dir), lagFile, file)
	}
	if err != nil {
		log.Warn("writing the consumer lag history failed", "error", err)
	}
}

// publish keeps a measurement, after which there will be a pause.
func (k *lagKeeper) publish(bySlot map[uint32]slotLags, began time.Time, pause time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.newest, k.began, k.due = bySlot, began, time.Now().Add(pause)
}

func (k *lagKeeper) note(now time.Time, bySlot map[uint32]slotLags, shares []detailedLag) {
	records := map[lag.Key]int64{}
	for _, l := range shares {
		records[lag.Key{Group: l.Group, Topic: l.Worst.Topic}] = l.Records
	}
	for _, slot := range bySlot {
		for _, l := range slot.Lags {
			records[lag.Key{Group: l.Group, Topic: l.Worst.Topic}] = l.Records
		}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.history.Add(now, records)
}

// keepLags measures until the station ends.
func (s *Station) keepLags() {
	defer s.lags.save(s.o.Dir, s.o.Logger)
	for saved, pause := time.Now(), beat; s.pause(pause); {
		began := time.Now()
		lags, offsets := s.measureLags(s.lags.wantsDetails())
		pause = max(lag.Step/2, time.Duration(offsets)*pausePerOffset)

		s.lags.publish(lags, began, pause)
		s.lags.note(time.Now(), lags, s.shareLagsToKeep())
		if time.Since(saved) > saveEvery {
			s.lags.save(s.o.Dir, s.o.Logger)
			saved = time.Now()
		}
	}
}

// ledSlotLags returns the newest measurement of the slots that are led here, and its age.
// It has none of them if the next one is overdue, as after a pause of the process.
func (s *Station) ledSlotLags() (bySlot map[uint32]slotLags, age time.Duration) {
	led := map[metadata.ShardID]bool{}
	for _, r := range s.led() {
		led[r.ID] = true
	}

	s.lags.mu.Lock()
	defer s.lags.mu.Unlock()
	if time.Since(s.lags.due) > overdueAfter {
		return nil, 0
	}

	bySlot = map[uint32]slotLags{}
	for slot, id := range s.o.View.CoordinatorSlots() {
		if measured, ok := s.lags.newest[uint32(slot)]; ok && led[id] {
			bySlot[uint32(slot)] = measured
		}
	}
	return bySlot, time.Since(s.lags.began)
}

// lagsRequest asks for the lags of the slots that a broker leads.
type lagsRequest struct {
	// Unknown asks for those too that are unknown. A broker before 0.4.0 would take them for 0.
	Unknown bool `json:"unknown,omitempty"`
}

var askLags = newQuestion("lags", quick, func(s *Station, _ context.Context, request lagsRequest) map[uint32][]Lag {
	s.lags.wantDetails()
	bySlot, _ := s.ledSlotLags()

	answer := map[uint32][]Lag{}
	for slot, measured := range bySlot {
		answer[slot] = withoutDetails(measured.Lags)
		if request.Unknown {
			answer[slot] = append(answer[slot], measured.unknown...)
		}
	}
	return answer
})

func withoutDetails(detailed []detailedLag) (lags []Lag) {
	for _, l := range detailed {
		l.Seconds = l.Backlog.Seconds
		lags = append(lags, l.Lag)
	}
	return lags
}

// LagReport has the lags of all groups as they were last measured.
type LagReport struct {
	// Lags begin with the largest, and include those that are unknown.
	Lags []Lag
	// Partial is set if a coordinator slot or a shard has not reported, so that lags may be missing altogether.
	Partial bool
}

// LagReport asks all brokers. The answer is shared.
func (s *Station) LagReport() LagReport {
	return s.behind.get(recentFor, func() LagReport {
		var shares allShareLags
		var asking sync.WaitGroup
		asking.Go(func() { shares = s.shareLags(shareRequest{Backlogs: true}) })
		told, _ := askLags.askAll(s.ctx, s, lagsRequest{Unknown: true})
		asking.Wait()

		all := append(withoutDetails(shares.known), shares.unknown...)
		bySlot := union(told)
		for _, lags := range bySlot {
			all = append(all, lags...)
		}
		slices.SortFunc(all, largestFirst)

		return LagReport{Lags: all, Partial: shares.partial || len(bySlot) < len(s.o.View.CoordinatorSlots())}
	})
}

// Lags are those of the LagReport that are known.
func (s *Station) Lags() []Lag {
	return slices.DeleteFunc(slices.Clone(s.LagReport().Lags), func(l Lag) bool { return l.Unknown })
}

var askHistory = newQuestion("history", quick, func(s *Station, _ context.Context, keys []lag.Key) map[int][]lag.Point {
	s.lags.mu.Lock()
	defer s.lags.mu.Unlock()
	series := map[int][]lag.Point{}
	for i, k := range keys {
		series[i] = slices.Clone(s.lags.history[k])
	}
	return series
})

// History is the last day of each series, from all brokers that remember some of it.
func (s *Station) History(ctx context.Context, keys []lag.Key) [][]lag.Point {
	told, _ := askHistory.askAll(ctx, s, keys)
	all := make([][]lag.Point, len(keys))
	for _, series := range told {
		for i := range all {
			all[i] = lag.Merge(all[i], series[i], time.Now())
		}
	}
	return all
}
