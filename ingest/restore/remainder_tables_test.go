package restore

import (
	"errors"
	"math"
	"slices"
	"testing"

	"thermocline/ingest/upkeep/tables"
	"thermocline/metadata"
	"thermocline/metadata/settings"
	"thermocline/tiering/format"
)

func TestRowsThatOnlyTheOldTableHasAreNamed(t *testing.T) {
	topic := &metadata.Topic{Name: "t", ID: metadata.TopicID{1}}
	table := func(start, next, logStart, missed int64) keptTable {
		v := &tables.Version{}
		v.Start, v.Next, v.Missed = []int64{start}, []int64{next}, []int64{missed}
		return keptTable{topic: topic, version: v, logStarts: []int64{logStart}}
	}
	whole := table(0, 500, 400, 0)
	compacted := table(0, 900, 0, 0)
	compacted.compacted = true

	trimmed := func(t keptTable, before int64) keptTable {
		t.trimmed = map[int32]int64{0: before}
		return t
	}

	expired := func(firstRows map[int32]int64) keptTable {
		t := table(0, 900, 800, 0)
		t.firstRows = firstRows
		return t
	}

	aborted := End{Offset: 500, Aborted: [][3]int64{{7, 480, 499}}}
	unended := table(0, 900, 800, 0)
	unended.unended = map[int][]format.AbortedTransaction{0: {{ProducerID: 7, FirstOffset: 480, LastOffset: 499}}}
	two := End{Offset: 500, Aborted: [][3]int64{{8, 470, 499}, {7, 480, 499}}}
	earlier := End{Offset: 500, Aborted: [][3]int64{{7, 460, 469}}}

	for name, c := range map[string]struct {
		got           End
		old, promoted keptTable
		want          string
	}{
		"nothing":                      {End{Offset: 500}, whole, whole, ""},
		"the old topic still has them": {End{Offset: 500}, table(0, 900, 500, 0), whole, ""},
		"expired from the old topic":   {End{Offset: 500}, table(0, 900, 800, 0), whole, "500 to 799"},
		"the old topic is compacted":   {End{Offset: 500}, compacted, whole, "500 to 899"},
		"the copy had lost some":       {End{Offset: 500, First: 400}, whole, whole, "0 to 399"},
		"the table is lost":            {End{Offset: 500}, whole, keptTable{topic: topic, logStarts: []int64{400}}, "0 to 399"},
		"it has begun anew":            {End{Offset: 500}, whole, table(450, 600, 550, 450), "0 to 449"},
		"its newest version is lost":   {End{Offset: 500}, whole, table(0, 200, 400, 0), "0 to 399"},
		"retention or a trim":          {End{Offset: 500, Outlives: true}, whole, table(300, 600, 550, 0), ""},
		"it outlives only since later": {End{Offset: 500}, whole, table(300, 600, 550, 0), "0 to 299"},
		"a trim has overtaken it":      {End{Offset: 500}, whole, trimmed(table(600, 600, 600, 600), 600), ""},
		"a trim explains only a part":  {End{Offset: 500}, whole, trimmed(table(450, 600, 550, 450), 100), "100 to 449"},
		"an aborted one has expired":   {aborted, table(0, 900, 800, 0), whole, "480 to 799"},
		"nothing but that has expired": {aborted, table(0, 500, 500, 0), whole, "480 to 499"},
		"the old topic still has it":   {aborted, table(0, 900, 480, 0), whole, ""},
		"it has ended at neither site": {aborted, unended, whole, "500 to 799"},
		"two were aborted":             {two, table(0, 900, 800, 0), whole, "470 to 799"},
		"only a later one is unended":  {earlier, unended, whole, "460 to 799"},
		"some rows have expired":       {End{Offset: 500}, expired(map[int32]int64{0: 600}), whole, "600 to 799"},
		"only older rows have expired": {End{Offset: 500}, expired(map[int32]int64{0: 100}), whole, "500 to 799"},
		"all rows have expired":        {End{Offset: 500}, expired(map[int32]int64{}), whole, ""},
		"both have the same hole":      {End{Offset: 500}, table(0, 500, 400, 50), table(0, 600, 550, 50), ""},
	} {
		var want []string
		if c.want != "" {
			want = []string{"table t, partition 0, offsets " + c.want}
		}

		ends := &Ends{Topics: map[string][]End{topic.ID.String(): {c.got}}, Digests: map[string]uint32{}}
		if got := rowsLeftBehind(ends, []keptTable{c.old}, []keptTable{c.promoted}); !slices.Equal(got, want) {
			t.Errorf("%s: expected %q, found %q", name, want, got)
		}
	}
}

func TestAnOldTableThatCannotBeReadIsNamed(t *testing.T) {
	old := keptTable{topic: &metadata.Topic{Name: "t"}, damage: errors.New("it is torn"), logStarts: []int64{0}}

	got := rowsLeftBehind(&Ends{}, []keptTable{old}, nil)
	if want := []string{"any of table t, which cannot be read there: it is torn"}; !slices.Equal(got, want) {
		t.Errorf("expected %q, found %q", want, got)
	}
}

func TestATrimOfTheOldTableIsNamedUntilItIsRepeated(t *testing.T) {
	topic := &metadata.Topic{Name: "t"}
	ends := &Ends{Topics: map[string][]End{topic.ID.String(): {{Offset: 500}}}}
	trimmed := func(before int64) []keptTable {
		v := &tables.Version{}
		v.Start, v.Next = []int64{0}, []int64{500}
		return []keptTable{{topic: topic, version: v, trimmed: map[int32]int64{0: before}}}
	}

	want := []string{"topic t, partition 0, before offset 500, with --with-table"}
	if got := undoneTableTrims(ends, trimmed(900), trimmed(100)); !slices.Equal(got, want) {
		t.Errorf("expected %q, found %q", want, got)
	}
	if got := undoneTableTrims(ends, trimmed(900), trimmed(500)); got != nil {
		t.Errorf("expected nothing, found %q", got)
	}
}

// The copy's checkpoint had the trim in the topic's config, but perhaps not in its shard's snapshot.
func TestATrimThatThePromotionHasUndoneIsNamedAfterRetention(t *testing.T) {
	const promotedFrom = 7

	// The trim was made, and the table last committed, in the clusters that were restored from those checkpoints.
	table := func(trimmedIn, committedIn uint64, start, logStart int64) keptTable {
		config := map[string]string{settings.TableValues: "text", settings.TableRetention: "-1"}
		config = settings.Deletions{Restore: trimmedIn, Before: map[int32]int64{0: 50}}.AddTo(config)

		v := &tables.Version{}
		v.Restore, v.Start, v.Next = committedIn, []int64{start}, []int64{100}
		return keptTable{topic: &metadata.Topic{Name: "t", Config: config}, version: v, logStarts: []int64{logStart}}
	}

	old := table(0, 0, 50, 50)
	old.trimmed = old.trimsThatHold(0)
	ends := &Ends{Topics: map[string][]End{old.topic.ID.String(): {{Offset: 100}}}}

	for name, c := range map[string]struct {
		promoted keptTable
		named    bool
	}{
		"the records are back":         {table(0, 0, 0, 0), true},
		"retention has taken them":     {table(0, promotedFrom, 0, 100), true},
		"the table has yet to follow":  {table(0, 0, 0, 50), false},
		"the table has followed":       {table(0, promotedFrom, 50, 100), false},
		"the trim was repeated lately": {table(promotedFrom, promotedFrom, 0, 100), false},
	} {
		var want []string
		if c.named {
			want = []string{"topic t, partition 0, before offset 50, with --with-table"}
		}

		c.promoted.trimmed = c.promoted.trimsThatHold(promotedFrom)
		if got := undoneTableTrims(ends, []keptTable{old}, []keptTable{c.promoted}); !slices.Equal(got, want) {
			t.Errorf("%s: expected %q, found %q", name, want, got)
		}
	}
}

// The old site's settings can be as they were, after a lower retention or `off` has removed the rows.
func TestRowsThatThePromotedTableHasGivenUpAreNamed(t *testing.T) {
	topic := &metadata.Topic{Name: "t"}
	ends := &Ends{Topics: map[string][]End{topic.ID.String(): {{Offset: 500, Outlives: true}}}}

	from := func(offset int64) []keptTable {
		v := &tables.Version{}
		v.Start, v.Next = []int64{0}, []int64{900}
		return []keptTable{{topic: topic, version: v, logStarts: []int64{400}, firstRows: map[int32]int64{0: offset}}}
	}

	for name, c := range map[string]struct {
		old, promoted []keptTable
		named         bool
	}{
		"nothing":                {from(0), from(0), false},
		"some have expired here": {from(0), from(100), true},
		"at both sites":          {from(100), from(100), false},
		"only at the old site":   {from(100), from(0), false},
		"none of the copied":     {from(500), from(600), false},
		"switched off here":      {from(0), nil, true},
	} {
		if found := rowsDeletedSince(ends, c.old, c.promoted); slices.Equal(found, []string{"table t"}) != c.named {
			t.Errorf("%s: expected that the table is named: %t, found %q", name, c.named, found)
		}
	}
}

func TestRowsThatTheOldTableHasGivenUpAreNamed(t *testing.T) {
	topic := &metadata.Topic{Name: "t"}
	ends := &Ends{Topics: map[string][]End{topic.ID.String(): {{Offset: 500}}}}

	table := func(start int64, firstRows map[int32]int64) keptTable {
		v := &tables.Version{}
		v.Start, v.Next = []int64{start}, []int64{900}
		return keptTable{topic: topic, version: v, logStarts: []int64{400}, firstRows: firstRows}
	}
	from := func(offset int64) keptTable { return table(0, map[int32]int64{0: offset}) }
	trimmed := func(t keptTable, before int64) keptTable {
		t.trimmed = map[int32]int64{0: before}
		return t
	}
	unwritten := keptTable{topic: topic, logStarts: []int64{400}}
	damaged := keptTable{topic: topic, logStarts: []int64{400}, damage: errors.New("it is torn")}

	for name, c := range map[string]struct {
		old, promoted keptTable
		want          string
	}{
		"nothing":                   {from(0), from(0), ""},
		"some rows have expired":    {from(100), from(0), "0 to 99"},
		"all rows have expired":     {table(0, map[int32]int64{}), from(0), "0 to 499"},
		"at both sites":             {from(100), from(100), ""},
		"off and on":                {table(400, map[int32]int64{0: 400}), from(0), "0 to 399"},
		"off and on, as upserts":    {table(400, nil), table(0, nil), "0 to 399"},
		"on, and not yet written":   {unwritten, from(0), "0 to 399"},
		"a trim has its own line":   {trimmed(from(100), 100), from(0), ""},
		"a trim explains a part":    {trimmed(from(100), 50), from(0), "50 to 99"},
		"they were trimmed here":    {from(100), trimmed(from(0), 100), ""},
		"the old table is damaged":  {damaged, from(0), ""},
		"the table is missing here": {from(100), unwritten, ""},
	} {
		var want []string
		if c.want != "" {
			want = []string{"table t, partition 0, offsets " + c.want}
		}

		if got := rowsThatAreBack(ends, []keptTable{c.old}, []keptTable{c.promoted}); !slices.Equal(got, want) {
			t.Errorf("%s: expected %q, found %q", name, want, got)
		}
	}
}

// The promoted site's table has given rows up with its topic, before it was made to outlive that.
func TestRowsThatAreLeftBehindDoNotCountAsDeletedToo(t *testing.T) {
	topic := &metadata.Topic{Name: "t"}
	ends := &Ends{Topics: map[string][]End{topic.ID.String(): {{Offset: 500}}}, Digests: map[string]uint32{}}

	from := func(offset int64) []keptTable {
		v := &tables.Version{}
		v.Start, v.Next = []int64{offset}, []int64{500}
		return []keptTable{{topic: topic, version: v, logStarts: []int64{400}}}
	}
	old, promoted := from(0), from(300)

	left, deleted := rowsLeftBehind(ends, old, promoted), rowsDeletedSince(ends, old, promoted)
	if len(left) != 1 || len(deleted) > 0 {
		t.Errorf("expected rows that are only left behind, found %q, and as deleted %q", left, deleted)
	}
}

// The first row is the youngest, as after a backfill.
func TestRowsThatHaveExpiredBehindTheFirstCountAsDeleted(t *testing.T) {
	topic := &metadata.Topic{Name: "t"}
	ends := &Ends{Topics: map[string][]End{topic.ID.String(): {{Offset: 500, Outlives: true}}}}

	table := func(oldest, next int64) keptTable {
		v := &tables.Version{}
		v.Next = []int64{next}
		return keptTable{topic: topic, version: v, logStarts: []int64{0}, firstRows: map[int32]int64{0: 0}, oldestRow: oldest}
	}

	for name, c := range map[string]struct {
		old, promoted keptTable
		deleted       bool
	}{
		"the same rows":              {table(10, 500), table(10, 500), false},
		"the older ones are gone":    {table(10, 500), table(20, 500), true},
		"the old site has gone on":   {table(10, 501), table(20, 900), false},
		"the table is behind":        {table(10, 500), table(20, 499), false},
		"a manifest tells of no age": {table(math.MinInt64, 500), table(20, 500), false},
	} {
		if found := rowsDeletedSince(ends, []keptTable{c.old}, []keptTable{c.promoted}); (found != nil) != c.deleted {
			t.Errorf("%s: expected deleted = %t, found %q", name, c.deleted, found)
		}
	}
}
