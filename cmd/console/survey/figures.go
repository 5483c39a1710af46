package survey

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"thermocline/cmd/console/lag"
)

// Figures are the lags and sizes that a cluster exports as metrics.
type Figures struct {
	// Collected is when their collection began. The oldest lag was measured at Measured.
	Collected, Measured time.Time

	// Lags and Members are in order of their names. Each scrape would otherwise spend a fifth of its time on sorting.
	Lags        []GroupLag
	LagsOmitted Omitted
	Members     []GroupMembers
	// SlotsMissing counts the coordinator slots without a current measurement. Nothing is known of their groups.
	SlotsMissing int

	Topics        []TopicSize
	TopicsOmitted Omitted
}

// Omitted counts what is left out, because of a setting's limit or because a part of it is unknown.
type Omitted struct{ Limit, Unknown int }

// GroupLag is how far a group is behind in a topic. Group is the Label of its name.
type GroupLag struct {
	Group, Topic string
	Records      int64
	Backlog
}

// GroupMembers counts those of a group.
type GroupMembers struct {
	Group string
	Count int
}

// TopicSize is what a topic holds in all its partitions.
type TopicSize struct {
	Topic string
	Size
}

// labelBytes is the length up to which a name is its own label. Topics' names are never longer.
const labelBytes = 255

// Label makes a name fit for JSON and for a metric's label. Different names get different labels.
// One that is empty, is not printable UTF-8 or begins with a quote is quoted as in Go. A long one is cut, and gets its hash.
func Label(name string) string {
	if len(name) > labelBytes {
		hash := sha256.Sum256([]byte(name))
		return fmt.Sprintf("%q...%x", name[:labelBytes/2], hash[:12])
	}

	unprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	if name == "" || name[0] == '"' || !utf8.ValidString(name) || strings.ContainsFunc(name, unprintable) {
		return strconv.Quote(name)
	}
	return name
}

// measurement is a broker's newest, for the slots that it leads. Groups are named by their labels.
type measurement struct {
	Slots map[uint32]slotLags `json:"slots"`
	// Age is by that broker's clock.
	Age time.Duration `json:"age"`
}

// askMeasurement also has the broker measure backlogs for a while.
var askMeasurement = newQuestion("measurement", quick, func(s *Station, _ context.Context, _ struct{}) measurement {
	s.lags.wantDetails()

	slots, age := s.ledSlotLags()
	for slot, measured := range slots {
		slots[slot] = measured.labelled()
	}
	return measurement{Slots: slots, Age: age}
})

func (l slotLags) labelled() slotLags {
	out := slotLags{Lags: slices.Clone(l.Lags), Unknown: l.Unknown, Dropped: l.Dropped, Members: map[string]int{}}
	for i := range out.Lags {
		out.Lags[i].Group = Label(out.Lags[i].Group)
	}
	for name, count := range l.Members {
		out.Members[Label(name)] = count
	}
	return out
}

// collect asks all brokers.
func (s *Station) collect(o ExportOptions) *Figures {
	now := time.Now()
	f := &Figures{Collected: now, Measured: now}

	var asking sync.WaitGroup
	if o.Groups > 0 {
		asking.Go(func() { s.collectLags(f, o.Groups) })
	}
	if o.Topics > 0 {
		asking.Go(func() { s.collectSizes(f, o.Topics) })
	}

	asking.Wait()
	return f
}

func (s *Station) collectLags(f *Figures, limit int) {
	var shares allShareLags
	var asking sync.WaitGroup
	asking.Go(func() { shares = s.shareLags(shareRequest{Detailed: true}) })
	measurements, _ := askMeasurement.askAll(s.ctx, s, struct{}{})
	asking.Wait()

	all := shares.known
	f.LagsOmitted.Unknown = len(shares.unknown)

	slots := map[uint32]slotLags{}
	for _, m := range measurements {
		maps.Copy(slots, m.Slots)
		if at := f.Collected.Add(-m.Age); len(m.Slots) > 0 && at.Before(f.Measured) {
			f.Measured = at
		}
	}
	f.SlotsMissing = len(s.o.View.CoordinatorSlots()) - len(slots)

	members := map[string]int{}
	for _, slot := range slots {
		for _, l := range slot.Lags {
			members[l.Group] = 0
		}
		all = append(all, slot.Lags...)
		maps.Copy(members, slot.Members)
		f.LagsOmitted.Unknown += slot.Unknown
		f.LagsOmitted.Limit += slot.Dropped
	}

	// A deleted share group keeps its state for a moment, while another group may have taken its name.
	distinct := map[lag.Key]GroupLag{}
	for _, l := range all {
		distinct[lag.Key{Group: l.Group, Topic: l.Worst.Topic}] = GroupLag{Group: l.Group, Topic: l.Worst.Topic, Records: l.Records, Backlog: l.Backlog}
	}

	f.Lags = furthestBehind(slices.Collect(maps.Values(distinct)), limit)
	f.LagsOmitted.Limit += len(distinct) - len(f.Lags)

	slices.SortFunc(f.Lags, byName)
	for _, l := range f.Lags {
		// A share group's lag is known without its slot, but its members are not.
		if count, known := members[l.Group]; known || f.SlotsMissing == 0 {
			f.Members = append(f.Members, GroupMembers{Group: l.Group, Count: count})
		}
	}
	f.Members = slices.Compact(f.Members)
}

func byName(a, b GroupLag) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic))
}

// furthestBehind chooses up to limit lags. A group may be behind in three ways, and each alert needs another:
// by its retention, in seconds and in records. So it takes the first of each order, then the second of each, and so on.
// A lag that is 0 in some way has no claim in that order.
func furthestBehind(lags []GroupLag, limit int) []GroupLag {
	if len(lags) <= limit {
		return lags
	}

	// Names decide among equals, so that the same series stay from scrape to scrape.
	slices.SortFunc(lags, byName)

	ranks := map[GroupLag]int{}
	for _, l := range lags {
		ranks[l] = len(lags)
	}

	for _, measure := range []func(GroupLag) float64{
		func(l GroupLag) float64 { return max(l.ByTime, l.BySize) },
		func(l GroupLag) float64 { return l.Seconds },
		func(l GroupLag) float64 { return float64(l.Records) },
	} {
		order := slices.DeleteFunc(slices.Clone(lags), func(l GroupLag) bool { return measure(l) == 0 })
		slices.SortStableFunc(order, func(a, b GroupLag) int { return cmp.Compare(measure(b), measure(a)) })
		for rank, l := range order {
			ranks[l] = min(ranks[l], rank)
		}
	}

	slices.SortStableFunc(lags, func(a, b GroupLag) int { return cmp.Compare(ranks[a], ranks[b]) })
	return lags[:limit]
}

func (s *Station) collectSizes(f *Figures, limit int) {
	sizes := s.Sizes()

	for _, row := range s.o.View.Topics() {
		switch size := sizes[row.Name]; {
		case row.HasSlots():
		case size.Told != len(row.Shards):
			f.TopicsOmitted.Unknown++
		default:
			f.Topics = append(f.Topics, TopicSize{Topic: row.Name, Size: size})
		}
	}

	slices.SortFunc(f.Topics, func(a, b TopicSize) int {
		return cmp.Or(cmp.Compare(b.Hot+b.Cold, a.Hot+a.Cold), cmp.Compare(a.Topic, b.Topic))
	})
	f.TopicsOmitted.Limit = max(0, len(f.Topics)-limit)
	f.Topics = f.Topics[:min(len(f.Topics), limit)]
}
